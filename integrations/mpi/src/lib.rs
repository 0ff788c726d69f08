//! MPI on Headroom: [`pmi`] lets the ranks of a program find each other.
#![forbid(unsafe_code)]

pub mod pmi;
