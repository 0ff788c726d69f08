//! Calls to systemd's manager (org.freedesktop.systemd1(5)). Cgroups go by their names.
//!
//! The client of `cgroups-rs` starts scopes, changes properties and stops units. It cannot start a slice, because it
//! insists on processes, and it takes a missing bus for a missing unit. These calls use a connection of ours.

use std::time::Duration;

use cgroups_rs::CgroupPid;
use cgroups_rs::systemd::props::PropertiesBuilder;
use cgroups_rs::systemd::{
    CPU_WEIGHT, Property, SLICE_SUFFIX, SystemdClient, TASKS_MAX, UNIT_MODE_REPLACE, WANTS, dbus,
};
use serde::Serialize;
use zbus::Message;
use zbus::blocking::connection::{Builder, Connection};
use zbus::zvariant::{DynamicType, OwnedObjectPath};

use super::Limits;
use crate::naming::{anchor, stem, unit};

const SERVICE: &str = "org.freedesktop.systemd1";
const OBJECT: &str = "/org/freedesktop/systemd1";
const MANAGER: &str = "org.freedesktop.systemd1.Manager";
const UNIT_EXISTS: &str = "org.freedesktop.systemd1.UnitExists";
const INVALID_ARGS: &str = "org.freedesktop.DBus.Error.InvalidArgs";
/// As `systemctl` waits. systemd answers nothing while it reloads.
const CALL_TIMEOUT: Duration = Duration::from_secs(25);

/// A row of `ListUnitsByPatterns`; the first field is the name.
type Listed =
    (String, String, String, String, String, String, OwnedObjectPath, u32, String, OwnedObjectPath);

#[derive(Debug, thiserror::Error)]
pub(super) enum BusError {
    #[error("cannot connect to the system bus: {0}")]
    Connect(Box<zbus::Error>),
    #[error("{method} of {unit} failed: {source}")]
    Call { method: &'static str, unit: String, source: Box<dbus::error::Error> },
}

impl BusError {
    /// Whether systemd answered with the error of this name.
    fn is(&self, error_name: &str) -> bool {
        let BusError::Call { source, .. } = self else { return false };
        let dbus::error::Error::Dbus(zbus::Error::MethodError(name, ..)) = &**source else {
            return false;
        };
        name.as_str() == error_name
    }
}

/// A connection to the system bus.
pub(super) struct Bus(Connection);

impl Bus {
    pub(super) fn connect() -> Result<Bus, BusError> {
        let built = Builder::system().and_then(|bus| bus.method_timeout(CALL_TIMEOUT).build());
        built.map(Bus).map_err(|error| BusError::Connect(error.into()))
    }

    pub(super) fn ping(&self) -> Result<(), BusError> {
        self.require("-.slice")
    }

    /// Starts a slice with its anchor, or updates the one that is there.
    pub(super) fn start_slice(&self, cgroup: &str, limits: &Limits) -> Result<(), BusError> {
        let anchor = anchor(cgroup);
        let started = with_idle_fallback(limits, |limits| {
            let mut properties = slice_properties("Headroom's tasks");
            properties.extend(limits);
            properties.push((WANTS, vec![anchor.clone()].into()));
            // In one call: alone, the slice would disable the controllers of the tasks that are in it.
            self.start_transient(unit(cgroup), &properties, &[(&anchor, anchor_properties())])
        });
        if !started.as_ref().is_err_and(|error| error.is(UNIT_EXISTS)) {
            return started;
        }
        // An earlier agent started it, or an operator wrote a unit file. Its anchor pulls it in.
        match self.start_transient(&anchor, &anchor_properties(), &[]) {
            Err(error) if error.is(UNIT_EXISTS) => {
                self.call("StartUnit", &anchor, &(&anchor, UNIT_MODE_REPLACE)).map(drop)
            }
            started => started,
        }?;
        self.update_slice(cgroup, limits)
    }

    pub(super) fn update_slice(&self, cgroup: &str, limits: &Limits) -> Result<(), BusError> {
        let unit = unit(cgroup);
        with_idle_fallback(limits, |properties| {
            let client = SystemdClient::new(unit, Vec::new());
            let set = client.and_then(|mut client| client.set_properties(&properties));
            set.map_err(failed("SetUnitProperties", unit))
        })?;
        // The client reports success if it does not find the unit.
        self.require(unit)
    }

    /// Starts the scope of the process `pid`, unless it is there. Its cgroup holds the process already.
    pub(super) fn start_scope(&self, cgroup: &str, pid: u32) -> Result<(), BusError> {
        let (slice, scope) = cgroup.rsplit_once('/').unwrap_or(("-.slice", cgroup));
        let mut properties = PropertiesBuilder::default()
            .description("Supervisors of Headroom's tasks".into())
            .default_dependencies(false)
            .slice(unit(slice).to_owned())
            .build();
        // Delegation without controllers: the agent may add processes, and an OOM kill does not stop the scope.
        properties.push(("DelegateControllers", Vec::<String>::new().into()));
        properties.push((TASKS_MAX, u64::MAX.into()));
        let started = SystemdClient::new(scope, properties).and_then(|mut client| {
            if client.exists() {
                return Ok(());
            }
            client.set_pid_prop(CgroupPid::from(u64::from(pid)))?;
            client.start()
        });
        started.map_err(failed("StartTransientUnit", scope))
    }

    pub(super) fn stop(&self, cgroup: &str) -> Result<(), BusError> {
        let stopped = SystemdClient::new(unit(cgroup), Vec::new()).and_then(|client| client.stop());
        stopped.map_err(failed("StopUnit", unit(cgroup)))
    }

    /// The active slices below a slice.
    pub(super) fn slices_inside(&self, cgroup: &str) -> Result<Vec<String>, BusError> {
        const METHOD: &str = "ListUnitsByPatterns";
        let pattern = format!("{}-*{SLICE_SUFFIX}", stem(cgroup));
        let answer = self.call(METHOD, &pattern, &(vec!["active"], vec![&pattern]))?;
        let listed = answer.body().deserialize::<Vec<Listed>>();
        let listed = listed.map_err(|error| failed(METHOD, &pattern)(error.into()))?;
        Ok(listed.into_iter().map(|row| row.0).collect())
    }

    fn require(&self, unit: &str) -> Result<(), BusError> {
        self.call("GetUnit", unit, &unit).map(drop)
    }

    fn start_transient(
        &self,
        unit: &str,
        properties: &[Property<'_>],
        others: &[(&str, Vec<Property<'_>>)],
    ) -> Result<(), BusError> {
        let arguments = (unit, UNIT_MODE_REPLACE, properties, others);
        self.call("StartTransientUnit", unit, &arguments).map(drop)
    }

    fn call(
        &self,
        method: &'static str,
        unit: &str,
        arguments: &(impl Serialize + DynamicType),
    ) -> Result<Message, BusError> {
        let answer = self.0.call_method(Some(SERVICE), OBJECT, Some(MANAGER), method, arguments);
        answer.map_err(|error| failed(method, unit)(error.into()))
    }
}

fn failed(method: &'static str, unit: &str) -> impl FnOnce(dbus::error::Error) -> BusError {
    let unit = unit.to_owned();
    move |source| BusError::Call { method, unit, source: source.into() }
}

/// Sends the properties of `limits`, in the form of older releases of systemd if the first is refused.
fn with_idle_fallback(
    limits: &Limits,
    send: impl Fn(Vec<Property<'static>>) -> Result<(), BusError>,
) -> Result<(), BusError> {
    match send(limits.properties(true)) {
        Err(error) if limits.is_idle && error.is(INVALID_ARGS) => send(limits.properties(false)),
        result => result,
    }
}

/// Without default dependencies, a shutdown leaves the slice alone while the agent stops its tasks in order.
fn slice_properties(description: &str) -> Vec<Property<'static>> {
    PropertiesBuilder::default()
        .description(description.to_owned())
        .default_dependencies(false)
        .memory_accounting(true)
        .task_accounting(true)
        .io_accounting(true)
        .build()
}

/// The weight makes systemd enable the CPU controller.
fn anchor_properties() -> Vec<Property<'static>> {
    let mut properties = slice_properties("Keeps cgroup controllers enabled for Headroom's tasks");
    properties.push((CPU_WEIGHT, 1_u64.into()));
    properties
}
