//! The native methods of MesosSchedulerDriver that send one call.

use jni::{
    Env, EnvUnowned,
    errors::Result,
    jni_mangle,
    objects::{JByteArray, JObject},
};
use prost::Message as _;

use crate::{
    java::{all_encoded, encoded, texts},
    launch,
    natives::with_driver,
    task_status::TaskStatus,
    wire::{
        Accept, Body, Decline, ExecutorMessage, Kill, Reconcile, Request, Roles, Subscribe, Task,
    },
};

/// Defines a native method from the call that it sends. Some methods are overloaded in newer jars, so their
/// symbols need the Java name or signature, in brackets.
macro_rules! call {
    ($name:ident $([$($java:tt)*])?, |$env:pat_param $(, $argument:ident: $type:ident)*| $body:expr) => {
        #[jni_mangle("org.apache.mesos.MesosSchedulerDriver" $(, $($java)*)?)]
        pub fn $name<'a>(env: EnvUnowned<'a>, object: JObject<'a> $(, $argument: $type<'a>)*) -> JObject<'a> {
            with_driver(env, &object, |$env, driver| Ok(driver.call($body.into())))
        }
    };
}

call!(launch_on_offer [
    "launchTasks",
    "(Lorg/apache/mesos/Protos$OfferID;Ljava/util/Collection;Lorg/apache/mesos/Protos$Filters;)V"
], |env, offer: JObject, tasks: JObject, filters: JObject| {
    let offers = encoded(env, &offer)?.into_iter().collect();
    launch(env, offers, tasks, &filters)?
});

call!(launch_on_offers [
    "launchTasks",
    "(Ljava/util/Collection;Ljava/util/Collection;Lorg/apache/mesos/Protos$Filters;)V"
], |env, offers: JObject, tasks: JObject, filters: JObject| {
    let offers = all_encoded(env, offers)?;
    launch(env, offers, tasks, &filters)?
});

fn launch<'a>(
    env: &mut Env<'a>,
    offer_ids: Vec<Vec<u8>>,
    tasks: JObject<'a>,
    filters: &JObject<'a>,
) -> Result<Body> {
    let operations = vec![launch::operation(all_encoded(env, tasks)?)];
    Ok(Body::Accept(Accept { offer_ids, operations, filters: encoded(env, filters)? }))
}

call!(accept_offers, |env, offers: JObject, operations: JObject, filters: JObject| {
    let (offer_ids, operations) = (all_encoded(env, offers)?, all_encoded(env, operations)?);
    Body::Accept(Accept { offer_ids, operations, filters: encoded(env, &filters)? })
});

call!(decline_offer, |env, offer: JObject, filters: JObject| {
    let offer_ids = encoded(env, &offer)?.into_iter().collect();
    Body::Decline(Decline { offer_ids, filters: encoded(env, &filters)? })
});

call!(kill_task, |env, task: JObject| {
    Body::Kill(Kill { task_id: encoded(env, &task)?.unwrap_or_default() })
});

call!(request_resources, |env, requests: JObject| {
    Body::Request(Request { requests: all_encoded(env, requests)? })
});

call!(send_framework_message, |env, executor: JObject, agent: JObject, data: JByteArray| {
    let executor_id = encoded(env, &executor)?.unwrap_or_default();
    let agent_id = encoded(env, &agent)?.unwrap_or_default();
    Body::Message(ExecutorMessage { agent_id, executor_id, data: env.convert_byte_array(&data)? })
});

call!(reconcile_tasks, |env, statuses: JObject| {
    let statuses = all_encoded(env, statuses)?;
    let statuses = statuses.iter().filter_map(|status| TaskStatus::decode(&**status).ok());
    let tasks = statuses.map(|it| Task { task_id: it.task_id, agent_id: it.agent_id });
    Body::Reconcile(Reconcile { tasks: tasks.collect() })
});

call!(revive_offers["()V"], |_| Body::Revive(Roles::default()));
call!(suppress_offers["()V"], |_| Body::Suppress(Roles::default()));

// As in Mesos, an empty collection is all roles.
call!(revive_roles ["reviveOffers", "(Ljava/util/Collection;)V"], |env, roles: JObject| {
    Body::Revive(Roles { roles: texts(env, roles)? })
});

call!(suppress_roles ["suppressOffers", "(Ljava/util/Collection;)V"], |env, roles: JObject| {
    Body::Suppress(Roles { roles: texts(env, roles)? })
});

call!(update_framework, |env, info: JObject, suppressed: JObject| {
    update(env, &info, suppressed, &JObject::null())?
});

// The Java method `updateFramework` with three arguments calls this one.
call!(update_framework_with_constraints, |env, info: JObject, roles: JObject, rules: JObject| {
    update(env, &info, roles, &rules)?
});

fn update<'a>(
    env: &mut Env<'a>,
    info: &JObject<'a>,
    suppressed: JObject<'a>,
    constraints: &JObject<'a>,
) -> Result<Body> {
    Ok(Body::UpdateFramework(Subscribe {
        framework_info: encoded(env, info)?.unwrap_or_default(),
        suppressed_roles: texts(env, suppressed)?,
        offer_constraints: encoded(env, constraints)?,
    }))
}
