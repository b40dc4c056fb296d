//! Runs the command `portolan`.

#![expect(
    clippy::unwrap_used,
    reason = "tests and their fixtures fail by panicking"
)]

mod bootstrap;
mod check;
mod codes;
mod denials;
mod deploy;
mod etcd;
mod explain;
mod exposure;
mod folders;
mod foreign_files;
mod help;
mod incident;
mod load_reports;
mod losses;
#[cfg(unix)]
mod machine;
mod no_effect;
#[cfg(unix)]
mod omitted;
mod on_call;
mod operate;
mod plan;
mod plan_bootstraps;
mod production;
mod proxies;
mod released;
mod released_plan;
mod serve;
mod standby;
mod unfollowed;
mod vhds;
