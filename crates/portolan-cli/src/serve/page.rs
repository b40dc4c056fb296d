//! The flags for the fleet page and its commands.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use portolan::ControlPlane;
use portolan::admin::{Commands, Token};
use tokio::net::TcpListener;

use super::advisories::Advisories;
use super::etcd::Replicas;
use super::resources::Resources;
use crate::print::say;

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Fleet page and commands")]
pub(super) struct PageArgs {
    /// Serve a page with the state of each client on this address, or on this port of the loopback interface. Port 0 chooses a
    /// free port. `portolan status` uses it too.
    #[arg(long, value_name = "[IP:]PORT", value_parser = address)]
    admin: Option<SocketAddr>,
    /// Require the token in this file for the page. A browser asks for it as the password of any user. An address that is not
    /// loopback needs this flag, and so does a reverse proxy that passes the header `Host` on.
    #[arg(long, value_name = "FILE", requires = "admin")]
    admin_token_file: Option<PathBuf>,
    /// Accept commands such as `portolan rollback` from clients with the token in this file. It also opens the page.
    #[arg(long, value_name = "FILE", requires = "admin")]
    command_token_file: Option<PathBuf>,
}

/// The page before it is served.
pub(super) struct Page {
    address: SocketAddr,
    token: Option<Token>,
    commands: Option<Commands>,
}

impl PageArgs {
    pub(super) fn has_commands(&self) -> bool {
        self.command_token_file.is_some()
    }

    pub(super) fn load(self) -> Result<Option<Page>, String> {
        let Some(address) = self.admin else {
            return Ok(None);
        };
        let read = |flag: &str, file: Option<PathBuf>| {
            let token = file.map(Token::from_file).transpose();
            token.map_err(|error| format!("{flag}: {error}"))
        };
        let token = read("--admin-token-file", self.admin_token_file)?;
        let commands = read("--command-token-file", self.command_token_file)?;
        let [of_page, of_commands] =
            [&token, &commands].map(|token| token.as_ref().map(Token::authorization));
        if of_page.is_some() && of_page == of_commands {
            tracing::warn!(
                "--admin-token-file and --command-token-file have the same token, so each reader of the page can give commands"
            );
        }
        let commands = commands.map(Commands::for_token);
        if token.is_none() && !address.ip().is_loopback() {
            return Err(format!(
                "--admin {address} shows all resources to other machines, so it needs --admin-token-file; `openssl rand -hex 32` makes a token"
            ));
        }
        Ok(Some(Page {
            address,
            token,
            commands,
        }))
    }
}

impl Page {
    pub(super) async fn spawn(
        self,
        plane: &ControlPlane<Resources, String>,
        advisories: Advisories,
        replicas: Option<&Replicas>,
    ) -> Result<(), String> {
        let (listener, address) = bind("--admin", self.address).await?;
        let mut admin = match self.commands {
            Some(commands) => plane.admin_with_commands(commands),
            None => plane.admin(),
        };
        admin = admin.with_advisories(move |group| advisories.of(group));
        if let Some(token) = self.token {
            admin = admin.with_token(token);
        }
        if let Some(replicas) = replicas {
            admin = replicas.share_page(admin);
        }
        say(format_args!("the fleet is at http://{address}"));
        tokio::spawn(admin.serve(listener));
        Ok(())
    }
}

/// Also returns the address with the chosen port.
pub(super) async fn bind(
    flag: &str,
    address: SocketAddr,
) -> Result<(TcpListener, SocketAddr), String> {
    let bound = TcpListener::bind(address).await;
    let bound = bound.and_then(|listener| Ok((listener.local_addr()?, listener)));
    let (address, listener) = bound.map_err(|error| format!("{flag} {address}: {error}"))?;
    Ok((listener, address))
}

pub(super) fn address(text: &str) -> Result<SocketAddr, &'static str> {
    let local = text
        .parse()
        .map(|port: u16| (Ipv4Addr::LOCALHOST, port).into());
    let address = local.or_else(|_| text.parse());
    address.map_err(|_| "expected a port, or an address such as 0.0.0.0:18001")
}
