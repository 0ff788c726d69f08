//! The actions that Mesos' rules are about.

macro_rules! acts {
    ($($act:ident $name:literal $objects:literal)*) => {
        /// An action of Mesos' file that something here does.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Act {
            $(#[doc = concat!("`", $name, "`")] $act,)*
        }

        impl Act {
            /// All of them, with their names in the file, and those of their objects.
            pub const ALL: &[(Self, &str, &str)] = &[$((Self::$act, $name, $objects),)*];

            /// Its name in the file.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$act => $name,)* }
            }

            /// What its objects are called in the file.
            #[must_use]
            pub const fn objects(self) -> &'static str {
                match self { $(Self::$act => $objects,)* }
            }
        }
    };
}

acts! {
    RegisterFrameworks "register_frameworks" "roles"
    RunTasks "run_tasks" "users"
    TeardownFrameworks "teardown_frameworks" "framework_principals"
    ReserveResources "reserve_resources" "roles"
    UnreserveResources "unreserve_resources" "reserver_principals"
    CreateVolumes "create_volumes" "roles"
    DestroyVolumes "destroy_volumes" "creator_principals"
    GetQuotas "get_quotas" "roles"
    UpdateQuotas "update_quotas" "roles"
    ViewRoles "view_roles" "roles"
    UpdateWeights "update_weights" "roles"
    GetEndpoints "get_endpoints" "paths"
    ViewFrameworks "view_frameworks" "users"
    ViewTasks "view_tasks" "users"
    ViewExecutors "view_executors" "users"
    AccessSandboxes "access_sandboxes" "users"
    AccessMesosLogs "access_mesos_logs" "logs"
    ViewFlags "view_flags" "flags"
    SetLogLevel "set_log_level" "level"
    RegisterAgents "register_agents" "agents"
    GetMaintenanceSchedules "get_maintenance_schedules" "machines"
    GetMaintenanceStatuses "get_maintenance_statuses" "machines"
    UpdateMaintenanceSchedules "update_maintenance_schedules" "machines"
    StartMaintenances "start_maintenances" "machines"
    StopMaintenances "stop_maintenances" "machines"
    DrainAgents "drain_agents" "agents"
    DeactivateAgents "deactivate_agents" "agents"
    ReactivateAgents "reactivate_agents" "agents"
    MarkAgentsGone "mark_agents_gone" "agents"
}

/// The others. Files with rules for them are accepted, and the rules change nothing. Agents show their
/// containers only to their own machine. The last three are of early releases: later ones of Mesos ignore
/// them, too.
pub(super) const IDLE: [&str; 28] = [
    "view_containers",
    "launch_standalone_containers",
    "kill_standalone_containers",
    "wait_standalone_containers",
    "remove_standalone_containers",
    "view_standalone_containers",
    "launch_nested_containers_as_user",
    "launch_nested_containers_under_parent_with_user",
    "launch_nested_container_sessions_as_user",
    "launch_nested_container_sessions_under_parent_with_user",
    "kill_nested_containers",
    "wait_nested_containers",
    "remove_nested_containers",
    "attach_containers_input",
    "attach_containers_output",
    "view_resource_providers",
    "mark_resource_providers_gone",
    "modify_resource_provider_configs",
    "create_block_disks",
    "destroy_block_disks",
    "create_mount_disks",
    "destroy_mount_disks",
    "destroy_raw_disks",
    "resize_volumes",
    "prune_images",
    "shutdown_frameworks",
    "set_quotas",
    "remove_quotas",
];

impl Act {
    /// The action of this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|(_, known, _)| *known == name).map(|(act, ..)| *act)
    }

    /// Whether `eng/%` means all roles below `eng`.
    #[must_use]
    pub fn is_about_roles(self) -> bool {
        self.objects() == "roles"
    }

    /// Whether it is done to something that has a name. The rules of all others are for ANY or NONE.
    #[must_use]
    pub fn has_objects(self) -> bool {
        !["logs", "flags", "level", "agents", "machines"].contains(&self.objects())
    }
}
