//! The thread that calls the framework's Scheduler: one callback at a time, in the master's order.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    thread,
};

use jni::{
    Env, JValueOwned, JavaVM,
    errors::{Error, Result},
    jni_sig, jni_str,
    objects::JObject,
    refs::Weak,
    signature::RuntimeMethodSignature,
    strings::JNIString,
};
use prost::Message as _;
use tokio::sync::mpsc::Receiver;

use crate::{
    driver::{Driver, Status},
    java,
    link::Notice,
    task_status::{self, TaskStatus},
    wire::{Acknowledge, Body, Event},
};

/// An argument of a callback.
enum Argument<'a> {
    /// A message of the class `Protos.NAME`.
    Proto(&'static str, &'a [u8]),
    /// A list of such messages.
    Protos(&'static str, &'a [Vec<u8>]),
    Bytes(&'a [u8]),
    Text(&'a str),
    Number(i32),
}

/// Starts a driver with its link and the callbacks of this object.
pub(crate) fn start(driver: &Arc<Driver>, object: Weak<JObject<'static>>) -> Status {
    let notices = match driver.start() {
        Ok(Some(notices)) => notices,
        Ok(None) => return driver.status(),
        Err(error) => return failed(driver, &error),
    };
    let callbacks = Arc::clone(driver);
    let thread = thread::Builder::new().name("mesos-callbacks".into()).spawn(move || {
        // Whatever happens, nobody waits in `join` for a driver without callbacks.
        let ended = catch_unwind(AssertUnwindSafe(|| run(&callbacks, &object, notices)));
        if ended.is_err() || callbacks.status() == Status::Running {
            eprintln!("libmesos: the callbacks ended, so the driver aborts");
        }
        callbacks.abort();
    });
    match thread {
        Ok(_) => driver.status(),
        Err(error) => failed(driver, &error),
    }
}

fn failed(driver: &Driver, error: &std::io::Error) -> Status {
    eprintln!("libmesos: cannot start the driver: {error}");
    driver.abort()
}

/// Calls the Scheduler until the link ends, the driver stops, or Java has freed the driver.
fn run(driver: &Driver, object: &Weak<JObject<'static>>, mut notices: Receiver<Notice>) {
    let mut is_registered = false;
    while let Some(mut notice) = notices.blocking_recv() {
        let is_error = matches!(notice, Notice::Event(Event::Error(_)));
        if driver.status() != Status::Running {
            return;
        }
        // Mesos' driver has ended by the time that the framework learns of an error.
        if is_error {
            driver.abort_with_error();
        }
        if let Notice::Event(Event::Update(update)) = &mut notice {
            update.status = task_status::delivered(std::mem::take(&mut update.status));
        }
        let (name, arguments) = callback(&notice, is_registered);
        is_registered |= name == "registered";
        match call(object, name, &arguments) {
            Ok(true) => {}
            Ok(false) => return,
            Err(error) => {
                eprintln!(
                    "libmesos: Scheduler.{name} failed, so the driver aborts: {}",
                    told(&error)
                );
                driver.abort();
                return;
            }
        }
        if let Notice::Event(Event::Update(update)) = &notice
            && driver.settings.acknowledges
        {
            acknowledge(driver, &update.status);
        }
    }
}

/// The callback's name and its arguments after the driver.
fn callback(notice: &Notice, is_registered: bool) -> (&'static str, Vec<Argument<'_>>) {
    use Argument::{Bytes, Number, Proto, Protos, Text};
    let event = match notice {
        Notice::Disconnected => return ("disconnected", vec![]),
        Notice::Event(event) => event,
    };
    match event {
        Event::Subscribed(it) if is_registered => {
            ("reregistered", vec![Proto("MasterInfo", &it.master_info)])
        }
        Event::Subscribed(it) => {
            let id = Proto("FrameworkID", &it.framework_id);
            ("registered", vec![id, Proto("MasterInfo", &it.master_info)])
        }
        Event::Offers(it) => ("resourceOffers", vec![Protos("Offer", &it.offers)]),
        Event::Rescind(it) => ("offerRescinded", vec![Proto("OfferID", &it.offer_id)]),
        Event::Update(it) => ("statusUpdate", vec![Proto("TaskStatus", &it.status)]),
        Event::Message(it) => {
            let executor = Proto("ExecutorID", &it.executor_id);
            ("frameworkMessage", vec![executor, Proto("SlaveID", &it.agent_id), Bytes(&it.data)])
        }
        Event::Failure(it) => {
            let agent = Proto("SlaveID", &it.agent_id);
            let Some(executor) = &it.executor_id else { return ("slaveLost", vec![agent]) };
            let status = Number(it.status.unwrap_or_default());
            ("executorLost", vec![Proto("ExecutorID", executor), agent, status])
        }
        Event::Error(it) => ("error", vec![Text(&it.message)]),
    }
}

/// Whether the driver is still there to be told.
fn call(driver: &Weak<JObject<'static>>, name: &str, arguments: &[Argument<'_>]) -> Result<bool> {
    // Only for this call: an attached thread keeps the JVM from exiting.
    JavaVM::singleton()?.attach_current_thread_for_scope(|env| {
        java::use_class_loader(env)?;
        let Some(driver) = driver.upgrade_local(env)? else { return Ok(false) };
        let scheduler = jni_sig!("Lorg/apache/mesos/Scheduler;");
        let scheduler = env.get_field(&driver, jni_str!("scheduler"), scheduler)?.l()?;
        let mut signature = String::from("(Lorg/apache/mesos/SchedulerDriver;");
        let mut values = vec![JValueOwned::Object(driver)];
        for argument in arguments {
            let (kind, value) = converted(env, argument)?;
            signature += &kind;
            values.push(value);
        }
        let signature = RuntimeMethodSignature::from_str(signature + ")V")?;
        let values = values.iter().map(JValueOwned::borrow).collect::<Vec<_>>();
        env.call_method(&scheduler, JNIString::from(name), signature.method_signature(), &values)?;
        Ok(true)
    })
}

/// The argument's type in a signature, and its value.
fn converted<'a>(env: &mut Env<'a>, argument: &Argument<'_>) -> Result<(String, JValueOwned<'a>)> {
    let (kind, object) = match argument {
        Argument::Number(number) => return Ok(("I".into(), JValueOwned::Int(*number))),
        Argument::Proto(name, it) => (java::proto_type(name), java::decoded(env, name, it)?),
        Argument::Protos(name, it) => {
            ("Ljava/util/List;".into(), java::all_decoded(env, name, it)?)
        }
        Argument::Bytes(it) => ("[B".into(), env.byte_array_from_slice(it)?.into()),
        Argument::Text(it) => ("Ljava/lang/String;".into(), env.new_string(it)?.into()),
    };
    Ok((kind, JValueOwned::Object(object)))
}

/// An exception with its stack, which Java alone would have shown.
fn told(error: &Error) -> String {
    match error {
        Error::CaughtJavaException { name, msg, stack, .. } => format!("{name}: {msg}\n{stack}"),
        _ => error.to_string(),
    }
}

/// Acknowledges a status update, if it needs that.
pub(crate) fn acknowledge(driver: &Driver, status: &[u8]) {
    let Ok(status) = TaskStatus::decode(status) else { return };
    let uuid = status.uuid.filter(|uuid| !uuid.is_empty());
    if let (Some(agent_id), Some(uuid)) = (status.agent_id, uuid) {
        let task_id = status.task_id;
        driver.call(Body::Acknowledge(Acknowledge { agent_id, task_id, uuid }).into());
    }
}
