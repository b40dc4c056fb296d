use std::fmt;
use std::time::Duration;

use turmoil::Sim;

use crate::network::client::{self, Handle};
use crate::network::dice::Dice;
use crate::network::link::SERVER;
use crate::network::server::Servers;

/// Half of the clients use SotW, the others delta.
pub(crate) const CLIENTS: u64 = 6;

/// The number of random events before the network recovers.
const EVENTS: usize = 25;

/// The step of the clocks.
const TICK: Duration = Duration::from_millis(20);

/// Longer than a server or client needs to detect a lost peer and to recover.
const RECOVERY: Duration = Duration::from_secs(65);

/// The hosts on the network, and the random numbers that decide what happens to them.
pub(crate) struct World {
    sim: Sim<'static>,
    dice: Dice,
    servers: Servers,
    clients: Vec<Handle>,
    /// The events so far.
    pub(crate) log: Vec<String>,
    /// The time during which streams waited for their start.
    pub(crate) waited: Duration,
}

impl World {
    pub(crate) fn new(seed: u64) -> Self {
        let mut dice = Dice::new(seed);
        let servers = Servers::default();
        servers.publish(|model| model.change(&mut dice));
        let mut sim = turmoil::Builder::new()
            .rng_seed(seed)
            .tick_duration(TICK)
            .min_message_latency(Duration::from_millis(1))
            .max_message_latency(Duration::from_millis(10 + dice.below(200)))
            .simulation_duration(Duration::from_hours(1))
            .tcp_capacity(1 << 12)
            .enable_random_order()
            .build();
        let program = servers.clone();
        sim.host(SERVER, move || program.clone().serve());
        let clients: Vec<_> = (0..CLIENTS).map(|_| Handle::default()).collect();
        for (number, handle) in (0..).zip(&clients) {
            let handle = handle.clone();
            sim.host(host(number), move || client::run(number, handle.clone()));
        }
        Self {
            sim,
            dice,
            servers,
            clients,
            log: Vec::new(),
            waited: Duration::ZERO,
        }
    }

    /// Runs the random events, repairs the network, and checks the result.
    pub(crate) fn play(&mut self) -> Result<(), String> {
        for _ in 0..EVENTS {
            self.happen()?;
            let pause = match self.dice.once_in(6) {
                true => self.dice.below(30_000),
                false => self.dice.below(2_000),
            };
            self.pass(Duration::from_millis(pause))?;
        }
        self.make_well();
        self.pass(RECOVERY)?;
        self.servers.publish(|model| model.change_all());
        self.pass(Duration::from_secs(10))?;
        self.check_clients()?;

        for client in &self.clients {
            client.lock().stopped = true;
        }
        self.pass(Duration::from_secs(5))?;
        self.servers.check_idle()
    }

    /// The numbers of streams and of NACKs of all clients.
    pub(crate) fn counts(&self) -> (u64, u64) {
        let clients = self.clients.iter().map(Handle::lock);
        clients.fold((0, 0), |(streams, rejections), client| {
            (streams + client.streams, rejections + client.rejections)
        })
    }

    fn pass(&mut self, time: Duration) -> Result<(), String> {
        let end = self.sim.elapsed() + time;
        while self.sim.elapsed() < end {
            let step = self.sim.step();
            step.map_err(|error| format!("a host failed: {error}"))?;
            self.waited += TICK * u32::from(self.servers.has_waiting_streams());
        }
        Ok(())
    }

    fn note(&mut self, what: impl fmt::Display) {
        let line = format!("{:?} {what}", self.sim.elapsed());
        self.log.push(line);
    }

    fn happen(&mut self) -> Result<(), String> {
        let number = self.dice.below(CLIENTS);
        let name = host(number);
        match self.dice.below(16) {
            0 => {
                self.note(format_args!("hold {name}"));
                self.sim.hold(SERVER, name);
            }
            1 => {
                self.note(format_args!("partition {name}"));
                self.sim.partition(SERVER, name);
            }
            2 => {
                self.note(format_args!("partition towards {name}"));
                self.sim.partition_oneway(SERVER, name);
            }
            3 => {
                self.note(format_args!("latency of {name}"));
                let latency = Duration::from_millis(1 + self.dice.below(1_500));
                self.sim.set_link_latency(SERVER, name, latency);
            }
            4 | 5 => self.repair(number),
            6 => {
                self.note(format_args!("{name} crashes"));
                self.sim.bounce(name);
            }
            7 => self.restart()?,
            8 | 9 => {
                let slow = Duration::from_millis(self.dice.below(4) * 3_000);
                self.note(format_args!("{name} reads after {slow:?}"));
                self.clients[number as usize].lock().reads_after = slow;
            }
            10 => {
                let rejects = self.dice.once_in(2);
                self.note(format_args!("{name} rejects: {rejects}"));
                self.clients[number as usize].lock().rejects = rejects;
            }
            _ => {
                self.note("publish");
                let Self { servers, dice, .. } = self;
                servers.publish(|model| model.change(dice));
            }
        }
        Ok(())
    }

    /// Repairs the link to a client: delayed packets arrive, lost ones do not.
    fn repair(&mut self, number: u64) {
        let name = host(number);
        self.note(format_args!("repair {name}"));
        self.sim.release(SERVER, name.as_str());
        self.sim.repair(SERVER, name);
    }

    /// Restarts the server, gracefully or not, with changes in between.
    fn restart(&mut self) -> Result<(), String> {
        let in_order = self.dice.once_in(2);
        self.note(format_args!("the server restarts, in order: {in_order}"));
        if in_order {
            self.servers.drain();
            self.pass(Duration::from_secs(1))?;
        }
        self.sim.crash(SERVER);
        let Self { servers, dice, .. } = self;
        servers.publish(|model| model.change(dice));
        let pause = self.dice.below(10_000);
        self.pass(Duration::from_millis(pause))?;
        self.sim.bounce(SERVER);
        Ok(())
    }

    fn make_well(&mut self) {
        self.note("all is well");
        for number in 0..CLIENTS {
            self.repair(number);
            let latency = Duration::from_millis(5);
            self.sim.set_link_latency(SERVER, host(number), latency);
            let mut client = self.clients[number as usize].lock();
            client.reads_after = Duration::ZERO;
            client.rejects = false;
        }
    }

    fn check_clients(&self) -> Result<(), String> {
        let published = self.servers.model();
        for (number, client) in self.clients.iter().enumerate() {
            let client = client.lock();
            if let Some(complaint) = client.violations.first() {
                return Err(format!("{}: {complaint}", host(number as u64)));
            }
            if client.resources != published {
                let resources = &client.resources;
                let name = host(number as u64);
                return Err(format!(
                    "{name} has {resources:?}, published is {published:?}"
                ));
            }
        }
        match self.servers.streams() {
            CLIENT_STREAMS => Ok(()),
            streams => Err(format!("{streams} streams of {CLIENTS} clients")),
        }
    }
}

const CLIENT_STREAMS: usize = CLIENTS as usize;

fn host(number: u64) -> String {
    format!("client-{number}")
}
