//! What Java calls when it loads the library, and the one class that it refuses.

use std::{ffi::c_void, panic::catch_unwind};

use jni::{
    EnvUnowned, JValue, JavaVM,
    errors::ThrowRuntimeExAndDefault,
    jni_mangle, jni_sig, jni_str,
    objects::JObject,
    sys::{JNI_ERR, JNI_VERSION_1_8, jint},
};

use crate::java;

/// Java calls this when it has loaded the library.
///
/// # Safety
/// `vm` must point to the running Java virtual machine.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn JNI_OnLoad(vm: *mut jni::sys::JavaVM, _: *mut c_void) -> jint {
    let loaded = catch_unwind(|| {
        // SAFETY: Java passes its own machine.
        let vm = unsafe { JavaVM::from_raw(vm) };
        vm.attach_current_thread(java::loaded)
    });
    match loaded {
        Ok(Ok(())) => JNI_VERSION_1_8,
        Ok(Err(error)) => {
            eprintln!("libmesos: org.apache.mesos.MesosNativeLibrary has to load it: {error}");
            JNI_ERR
        }
        Err(_) => JNI_ERR,
    }
}

/// The version of the API, as in the allocator's `/version`.
#[jni_mangle("org.apache.mesos.MesosNativeLibrary", "_version")]
pub fn version<'a>(mut env: EnvUnowned<'a>, _class: JObject<'a>) -> JObject<'a> {
    let version = env.with_env(|env| {
        let class = jni_str!("org/apache/mesos/MesosNativeLibrary$Version");
        let numbers = [1, 11, 0].map(JValue::Long);
        env.new_object(class, jni_sig!("(JJJ)V"), &numbers)
    });
    version.resolve::<ThrowRuntimeExAndDefault>()
}

/// Refuses executors in Java. Of Spark and Flink, only Spark's fine-grained mode has one, which Spark
/// itself has deprecated since 2.0.
#[jni_mangle("org.apache.mesos.MesosExecutorDriver", "initialize")]
pub fn refuse_executor<'a>(mut env: EnvUnowned<'a>, _driver: JObject<'a>) {
    let refused = env.with_env(|env| {
        let class = jni_str!("java/lang/UnsupportedOperationException");
        let reason = jni_str!(
            "Headroom's libmesos has no MesosExecutorDriver; with Spark, leave spark.mesos.coarse at true"
        );
        env.throw_new(class, reason)
    });
    refused.resolve::<ThrowRuntimeExAndDefault>();
}
