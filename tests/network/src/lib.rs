//! For tests: a node and another host, each a network namespace, and sockets in chosen cgroups.

use headroom_agent_cgroups::{Class, ContainerCgroup, Controller, Group, Tree};
use nix::{
    sched::{CloneFlags, setns, unshare},
    sys::{
        socket::{SockaddrStorage, bind, connect, setsockopt, sockopt},
        time::TimeVal,
        wait::{WaitStatus, waitpid},
    },
    unistd::Pid,
};
use std::{
    fs::File,
    io,
    net::{SocketAddr, TcpStream, UdpSocket},
    os::fd::{AsRawFd as _, OwnedFd},
    process::{self, Command},
    thread,
};

/// The calling thread is in the node's namespace, and reaches nothing but the other host.
pub struct Testbed {
    pub tree: Tree,
    remote: File,
}

impl Testbed {
    /// The node is 192.0.2.1 and 2001:db8::1 on `uplink`, the other host has the addresses that end in
    /// 2. `None`: the test is skipped, and has said why.
    pub fn new(name: &str) -> Option<Self> {
        headroom_test_support::is_privileged().then_some(())?;
        headroom_test_support::needs!(Iproute2);
        let hierarchy = headroom_agent_cgroups::Hierarchy::detect().expect("cgroups");
        let parent = format!("headroom-test-{}-{name}", process::id());
        let tree = Tree::create(&hierarchy, &parent).expect("a tree");
        unshare(CloneFlags::CLONE_NEWNET).expect("a network namespace");
        let remote = File::open("/proc/thread-self/ns/net").expect("the namespace");
        unshare(CloneFlags::CLONE_NEWNET).expect("another one");
        let testbed = Self { tree, remote };
        let place = format!("/proc/{}/fd/{}", process::id(), testbed.remote.as_raw_fd());
        run(&format!("ip link add uplink type veth peer name downlink netns {place}"));
        configure("uplink", 1);
        testbed.on_remote(|| configure("downlink", 2));
        Some(testbed)
    }

    pub fn on_remote<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        let there = || {
            setns(&self.remote, CloneFlags::CLONE_NEWNET).expect("the other host");
            work()
        };
        thread::scope(|scope| scope.spawn(there).join().expect("no panic"))
    }

    pub fn task(&self, class: Class, id: &str) -> ContainerCgroup {
        self.tree.container(class, id).expect("a cgroup")
    }
}

impl Drop for Testbed {
    fn drop(&mut self) {
        let _ = self.tree.remove();
    }
}

fn configure(interface: &str, number: u8) {
    run(&format!(
        "ip link set lo up; ip link set {interface} up; ip addr add 192.0.2.{number}/24 dev {interface}
         ip addr add 2001:db8::{number}/64 dev {interface} nodad"
    ));
}

/// Runs shell commands in the calling thread's network namespace.
pub fn run(script: &str) {
    let status = Command::new("sh").args(["-ec", script]).status().expect("a shell");
    assert!(status.success(), "{script}");
}

/// A socket belongs to the cgroup of the process that created it. That is a child which shares the
/// descriptors of this process. Calls on the socket time out after five seconds.
pub fn socket_in(cgroup: &Group, address: SocketAddr, kind: libc::c_int) -> OwnedFd {
    let dir = &cgroup.dir(Controller::Unified).expect("cgroup v2").path;
    let procs = File::options().write(true).open(dir.join("cgroup.procs")).expect("cgroup.procs");
    let socket = OwnedFd::from(File::open("/dev/null").expect("a descriptor"));
    let family = if address.is_ipv4() { libc::AF_INET } else { libc::AF_INET6 };
    // SAFETY: the child has its own memory, and only makes system calls.
    let child = unsafe {
        let child = libc::syscall(libc::SYS_clone, libc::CLONE_FILES | libc::SIGCHLD, 0, 0, 0, 0);
        if child == 0 {
            let has_joined = libc::write(procs.as_raw_fd(), c"0".as_ptr().cast(), 1) == 1;
            let new = libc::socket(family, kind | libc::SOCK_CLOEXEC, 0);
            let is_placed = libc::dup3(new, socket.as_raw_fd(), libc::O_CLOEXEC) >= 0;
            libc::close(new);
            libc::_exit(i32::from(!(has_joined && is_placed)));
        }
        Pid::from_raw(child as i32)
    };
    assert_eq!(waitpid(child, None), Ok(WaitStatus::Exited(child, 0)));
    setsockopt(&socket, sockopt::SendTimeout, &TimeVal::new(5, 0)).expect("a timeout");
    setsockopt(&socket, sockopt::ReceiveTimeout, &TimeVal::new(5, 0)).expect("a timeout");
    socket
}

pub fn connect_from(cgroup: &Group, to: &str) -> io::Result<TcpStream> {
    let to: SocketAddr = to.parse().expect(to);
    let socket = socket_in(cgroup, to, libc::SOCK_STREAM);
    connect(socket.as_raw_fd(), &SockaddrStorage::from(to))?;
    Ok(socket.into())
}

pub fn bind_in(cgroup: &Group, at: &str, kind: libc::c_int) -> OwnedFd {
    let at: SocketAddr = at.parse().expect(at);
    let socket = socket_in(cgroup, at, kind);
    bind(socket.as_raw_fd(), &SockaddrStorage::from(at)).expect("a free port");
    socket
}

pub fn send_from(cgroup: &Group, to: &str) -> io::Result<usize> {
    let to: SocketAddr = to.parse().expect(to);
    let socket = UdpSocket::from(socket_in(cgroup, to, libc::SOCK_DGRAM));
    socket.set_broadcast(true)?;
    socket.send_to(b"hello", to)
}
