//! The control plane for the program `sidecars`.

use portolan_load::{Error, mesh_server};

fn main() -> Result<(), Error> {
    mesh_server::run(None)
}
