//! Tests of several crates together, without real clients.

mod balancer;
mod builders;
mod churn;
mod defaults;
mod envoy_gate;
mod fan_out;
mod faults;
mod logs;
mod network;
mod own_process;
mod plane_settings;
mod publishing;
mod released;
mod testbed;
