//! Conversions between Mesos' Java classes and encoded messages.
//!
//! Some jars keep protobuf's own classes in another package. So this library calls only
//! `toByteArray` and `parseFrom`, whose signatures do not name them.

use std::sync::OnceLock;

use jni::{
    Env, JValue,
    errors::Result,
    jni_sig, jni_str,
    objects::{JByteArray, JClass, JClassLoader, JCollection, JObject, JString, JThread},
    refs::Global,
    signature::RuntimeMethodSignature,
    strings::JNIString,
};

/// The loader of Mesos' Java classes. The threads of this library would not find them without it.
static CLASS_LOADER: OnceLock<Global<JClassLoader<'static>>> = OnceLock::new();

/// Keeps the loader of the class that loaded this library, and tells the class that it has.
pub(crate) fn loaded(env: &mut Env<'_>) -> Result<()> {
    let library = env.find_class(jni_str!("org/apache/mesos/MesosNativeLibrary"))?;
    env.set_static_field(&library, jni_str!("loaded"), jni_sig!("Z"), JValue::Bool(true))?;
    let loader = library.get_class_loader(env)?;
    CLASS_LOADER.set(env.new_global_ref(loader)?).ok();
    Ok(())
}

/// Lets this thread find Mesos' Java classes and the framework's.
pub(crate) fn use_class_loader(env: &mut Env<'_>) -> Result<()> {
    let Some(loader) = CLASS_LOADER.get() else { return Ok(()) };
    JThread::current_thread(env)?.set_context_class_loader(env, loader)
}

/// The encoded form of a message; `None` for null.
pub(crate) fn encoded(env: &mut Env<'_>, message: &JObject<'_>) -> Result<Option<Vec<u8>>> {
    if message.is_null() {
        return Ok(None);
    }
    let bytes = env.call_method(message, jni_str!("toByteArray"), jni_sig!("()[B"), &[])?.l()?;
    let bytes = env.cast_local::<JByteArray<'_>>(bytes)?;
    env.convert_byte_array(&bytes).map(Some)
}

/// The encoded messages of a `java.util.Collection`.
pub(crate) fn all_encoded(env: &mut Env<'_>, messages: JObject<'_>) -> Result<Vec<Vec<u8>>> {
    let messages = env.cast_local::<JCollection<'_>>(messages)?.iterator(env)?;
    let mut all = Vec::new();
    while let Some(message) = messages.next(env)? {
        all.extend(encoded(env, &message)?);
        env.delete_local_ref(message);
    }
    Ok(all)
}

/// The texts of a `java.util.Collection`; none for null.
pub(crate) fn texts(env: &mut Env<'_>, texts: JObject<'_>) -> Result<Vec<String>> {
    if texts.is_null() {
        return Ok(Vec::new());
    }
    let texts = env.cast_local::<JCollection<'_>>(texts)?.iterator(env)?;
    let mut all = Vec::new();
    while let Some(one) = texts.next(env)? {
        all.extend(text(env, one)?);
    }
    Ok(all)
}

/// An object of the class `Protos.NAME`.
pub(crate) fn decoded<'a>(env: &mut Env<'a>, name: &str, encoded: &[u8]) -> Result<JObject<'a>> {
    let class = proto_class(env, name)?;
    let bytes = env.byte_array_from_slice(encoded)?;
    let signature = format!("([B){}", proto_type(name));
    let signature = RuntimeMethodSignature::from_str(signature)?;
    let (method, arguments) = (jni_str!("parseFrom"), [JValue::Object(&bytes)]);
    env.call_static_method(&class, method, signature.method_signature(), &arguments)?.l()
}

/// A `java.util.List` of objects of the class `Protos.NAME`.
pub(crate) fn all_decoded<'a>(
    env: &mut Env<'a>,
    name: &str,
    encoded: &[Vec<u8>],
) -> Result<JObject<'a>> {
    let list = env.new_object(jni_str!("java/util/ArrayList"), jni_sig!("()V"), &[])?;
    let list = env.cast_local::<JCollection<'_>>(list)?;
    for message in encoded {
        let object = decoded(env, name, message)?;
        list.add(env, &object)?;
        env.delete_local_ref(object);
    }
    Ok(list.into())
}

pub(crate) fn proto_class<'a>(env: &mut Env<'a>, name: &str) -> Result<JClass<'a>> {
    env.load_class(JNIString::from(format!("org.apache.mesos.Protos${name}")))
}

/// The class's name in a signature.
pub(crate) fn proto_type(name: &str) -> String {
    format!("Lorg/apache/mesos/Protos${name};")
}

/// `None` for null.
pub(crate) fn text(env: &mut Env<'_>, text: JObject<'_>) -> Result<Option<String>> {
    if text.is_null() {
        return Ok(None);
    }
    env.cast_local::<JString<'_>>(text)?.try_to_string(env).map(Some)
}
