fn translate(backend: &SocketAddr, role: &String, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let address = match role.as_str() {
        "public" => "0.0.0.0:10000",
        "internal" => "127.0.0.1:10001",
        _ => return Err(NoSuchGroup.into()),
    };
    out.add(&build::tcp_listener("ingress", address.parse()?, "web"))?
        .add(&build::static_cluster("web", [*backend]))?;
    Ok(())
}
