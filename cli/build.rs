//! Links the quick build at a fixed address. Otherwise each start relocates megabytes of pointers, and the tests start
//! this binary tens of thousands of times. A release stays position-independent.

use std::env::var;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if var("PROFILE").is_ok_and(|it| it == "debug")
        && var("TARGET").is_ok_and(|it| it == "x86_64-unknown-linux-gnu")
    {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
}
