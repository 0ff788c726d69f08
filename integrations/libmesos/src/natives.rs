//! The native methods of MesosSchedulerDriver that manage the driver; `calls` has those that send a call.
//!
//! Each catches panics and throws them as exceptions.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicI64, Ordering},
    },
};

use jni::{
    Env, EnvUnowned, JValue,
    errors::{Error, Result, ThrowRuntimeExAndDefault},
    jni_mangle, jni_sig, jni_str,
    objects::JObject,
    signature::RuntimeMethodSignature,
    sys::jboolean,
};

use crate::{
    callbacks,
    driver::{Driver, Settings, Status},
    java::{self, encoded},
    wire::Subscribe,
};

/// The drivers by the number in their objects' field `__driver`. So a call after `finalize` finds
/// none, where a pointer would dangle.
static DRIVERS: Mutex<BTreeMap<i64, Arc<Driver>>> = Mutex::new(BTreeMap::new());

fn drivers() -> MutexGuard<'static, BTreeMap<i64, Arc<Driver>>> {
    DRIVERS.lock().unwrap_or_else(PoisonError::into_inner)
}

fn find(env: &mut Env<'_>, object: &JObject<'_>) -> Result<Option<Arc<Driver>>> {
    let number = env.get_field(object, jni_str!("__driver"), jni_sig!("J"))?.j()?;
    Ok(drivers().get(&number).cloned())
}

/// Runs a method that returns a `Protos.Status`.
pub(crate) fn with_driver<'a>(
    mut env: EnvUnowned<'a>,
    object: &JObject<'a>,
    method: impl FnOnce(&mut Env<'a>, &Arc<Driver>) -> Result<Status>,
) -> JObject<'a> {
    let status = env.with_env(|env| {
        let status = match find(env, object)? {
            Some(driver) => method(env, &driver)?,
            None => Status::Stopped,
        };
        let class = java::proto_class(env, "Status")?;
        let signature = format!("(I){}", java::proto_type("Status"));
        let signature = RuntimeMethodSignature::from_str(signature)?;
        let (name, number) = (jni_str!("valueOf"), [JValue::Int(status as i32)]);
        env.call_static_method(&class, name, signature.method_signature(), &number)?.l()
    });
    status.resolve::<ThrowRuntimeExAndDefault>()
}

#[jni_mangle("org.apache.mesos.MesosSchedulerDriver")]
pub fn initialize<'a>(mut env: EnvUnowned<'a>, object: JObject<'a>) {
    let done = env.with_env(|env| {
        let settings = settings(env, &object)?;
        static NEXT: AtomicI64 = AtomicI64::new(1);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        drivers().insert(number, Arc::new(Driver::new(settings)));
        env.set_field(&object, jni_str!("__driver"), jni_sig!("J"), JValue::Long(number))
    });
    done.resolve::<ThrowRuntimeExAndDefault>();
}

/// Reads the fields that the constructor of the Java class has set.
fn settings(env: &mut Env<'_>, object: &JObject<'_>) -> Result<Settings> {
    let master = env.get_field(object, jni_str!("master"), jni_sig!("Ljava/lang/String;"))?.l()?;
    let framework = jni_sig!("Lorg/apache/mesos/Protos$FrameworkInfo;");
    let framework = env.get_field(object, jni_str!("framework"), framework)?.l()?;
    let credential = jni_sig!("Lorg/apache/mesos/Protos$Credential;");
    let credential = env.get_field(object, jni_str!("credential"), credential)?.l()?;
    let acknowledges = jni_str!("implicitAcknowledgements");
    Ok(Settings {
        master: java::text(env, master)?.unwrap_or_default(),
        framework: Subscribe {
            framework_info: encoded(env, &framework)?.unwrap_or_default(),
            suppressed_roles: suppressed_roles(env, object)?,
            offer_constraints: None,
        },
        credential: encoded(env, &credential)?,
        acknowledges: env.get_field(object, acknowledges, jni_sig!("Z"))?.z()?,
    })
}

/// The roles that get no offers at first. The classes before Mesos 1.9 have no such field.
fn suppressed_roles(env: &mut Env<'_>, object: &JObject<'_>) -> Result<Vec<String>> {
    let roles = jni_sig!("Ljava/util/Collection;");
    let Ok(roles) = env.get_field(object, jni_str!("suppressedRoles"), roles) else {
        env.exception_clear();
        return Ok(Vec::new());
    };
    java::texts(env, roles.l()?)
}

/// Frees the driver. The framework itself goes on, until its failover timeout.
#[jni_mangle("org.apache.mesos.MesosSchedulerDriver")]
pub fn finalize<'a>(mut env: EnvUnowned<'a>, object: JObject<'a>) {
    let done = env.with_env(|env| {
        let number = env.get_field(&object, jni_str!("__driver"), jni_sig!("J"))?.j()?;
        if let Some(driver) = drivers().remove(&number) {
            driver.abort();
        }
        Ok::<_, Error>(())
    });
    done.resolve::<ThrowRuntimeExAndDefault>();
}

#[jni_mangle("org.apache.mesos.MesosSchedulerDriver")]
pub fn start<'a>(env: EnvUnowned<'a>, object: JObject<'a>) -> JObject<'a> {
    with_driver(env, &object, |env, driver| {
        // A strong reference would keep the object for ever.
        let weak = env.new_weak_ref(&object)?;
        Ok(callbacks::start(driver, weak))
    })
}

#[jni_mangle("org.apache.mesos.MesosSchedulerDriver")]
pub fn stop<'a>(env: EnvUnowned<'a>, object: JObject<'a>, failover: jboolean) -> JObject<'a> {
    with_driver(env, &object, |_, driver| Ok(driver.stop(failover)))
}

#[jni_mangle("org.apache.mesos.MesosSchedulerDriver")]
pub fn abort<'a>(env: EnvUnowned<'a>, object: JObject<'a>) -> JObject<'a> {
    with_driver(env, &object, |_, driver| Ok(driver.abort()))
}

#[jni_mangle("org.apache.mesos.MesosSchedulerDriver")]
pub fn join<'a>(env: EnvUnowned<'a>, object: JObject<'a>) -> JObject<'a> {
    with_driver(env, &object, |_, driver| Ok(driver.join()))
}

#[jni_mangle("org.apache.mesos.MesosSchedulerDriver")]
pub fn acknowledge_status_update<'a>(
    env: EnvUnowned<'a>,
    object: JObject<'a>,
    status: JObject<'a>,
) -> JObject<'a> {
    with_driver(env, &object, |env, driver| {
        let status = encoded(env, &status)?.unwrap_or_default();
        callbacks::acknowledge(driver, &status);
        Ok(driver.status())
    })
}
