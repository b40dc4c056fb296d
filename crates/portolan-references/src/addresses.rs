//! Reads the addresses of listeners and endpoints.

use portolan_core::internal::protobuf::{self, Value};

use super::schema::LOCALITIES;
use super::wire::{self, Malformed};

/// The ports and pipes of `address` and `additional_addresses`. Port 0 collides with no other.
pub(super) fn of_listener(listener: &[u8]) -> Result<Vec<String>, Malformed> {
    let mut found = Vec::new();
    for address in at(listener, &[2])?
        .into_iter()
        .chain(at(listener, &[33, 1])?)
    {
        match read(address)? {
            (_, Some(0)) => {}
            (_, Some(port)) => found.push(format!(":{port}")),
            (path, None) => found.push(path.to_owned()),
        }
    }
    Ok(found)
}

/// The addresses in `endpoints.lb_endpoints.endpoint.address`.
pub(super) fn of_endpoints(assignment: &[u8]) -> Result<Vec<String>, Malformed> {
    let text = |address| {
        let (host, port) = read(address)?;
        Ok(format!("{host}:{}", port.unwrap_or(0)))
    };
    let addresses = at(assignment, &[LOCALITIES, 2, 1, 1])?;
    addresses.into_iter().map(text).collect()
}

/// The host and port of a `socket_address`, or else the name of a `pipe` or an `envoy_internal_address`.
fn read(address: &[u8]) -> Result<(&str, Option<u64>), Malformed> {
    let text = |message, number| wire::text(wire::get_bytes(message, number)?.unwrap_or_default());
    let Some(socket) = wire::get_bytes(address, 1)? else {
        let other = wire::get_bytes(address, 2)?.or(wire::get_bytes(address, 3)?);
        return Ok((text(other.unwrap_or_default(), 1)?, None));
    };
    let port = wire::get_varint(socket, 3)?.unwrap_or(0);
    Ok((text(socket, 2)?, Some(port)))
}

/// All messages at the end of a path of field numbers. Each field may be repeated.
fn at<'a>(message: &'a [u8], path: &[u32]) -> Result<Vec<&'a [u8]>, Malformed> {
    let mut found = vec![message];
    for step in path {
        for field in std::mem::take(&mut found)
            .into_iter()
            .flat_map(protobuf::fields)
        {
            if let (number, Value::Bytes(inner)) = field?
                && number == *step
            {
                found.push(inner);
            }
        }
    }
    Ok(found)
}
