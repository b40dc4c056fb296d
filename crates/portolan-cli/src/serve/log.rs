//! The log: its filter, and one line of text or JSON for each event.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::fmt::{Debug, Write as _};
use std::panic::{self, PanicHookInfo};
use std::thread;
use std::time::SystemTime;

use portolan::core::internal::LogPhrase;
use serde_json::{Map, Value};
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, SubscriberExt as _};
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt as _;

use crate::print::to_stderr;
use crate::remote::variable;
use crate::terminal::escape;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum LogFormat {
    Text,
    Json,
}

pub(super) fn start(format: LogFormat) {
    let filter = variable("RUST_LOG").map(|text| filter(&text));
    let valid = filter.clone().and_then(Result::ok);
    let targets = valid.unwrap_or_else(|| Targets::new().with_default(LevelFilter::INFO));
    tracing_subscriber::registry()
        .with(targets)
        .with(Printer(format))
        .init();
    if format == LogFormat::Json {
        crate::print::send_to_log();
    }
    // The default hook writes to standard error by itself, so it can block the thread.
    panic::set_hook(Box::new(move |panic| report_panic(panic, format)));
    // A typo in a variable must not keep a control plane from starting.
    if let Some(Err(error)) = filter {
        tracing::warn!("RUST_LOG is ignored: {error}; an example is info,portolan_server=debug");
    }
}

fn report_panic(panic: &PanicHookInfo<'_>, format: LogFormat) {
    let thread = thread::current();
    let mut text = format!("thread '{}' {panic}", thread.name().unwrap_or("<unnamed>"));
    let backtrace = Backtrace::capture();
    if backtrace.status() == BacktraceStatus::Captured {
        let _ = write!(text, "\nstack backtrace:\n{backtrace}");
    }
    match format {
        LogFormat::Text => to_stderr(text),
        // Without a parent, because the thread may hold the lock of its span.
        LogFormat::Json => tracing::error!(target: "portolan", parent: None, "{text}"),
    }
}

/// Other targets keep their warnings unless the filter has a level for them, so a misspelt level does not silence the log.
fn filter(text: &str) -> Result<Targets, String> {
    let directives: Vec<_> = text
        .split(',')
        .map(str::trim)
        .filter(|part| !part.is_empty())
        .collect();
    let targets = directives
        .join(",")
        .parse::<Targets>()
        .map_err(|error| error.to_string())?;
    let default = targets.default_level().unwrap_or(LevelFilter::WARN);
    Ok(targets.with_default(default))
}

struct Printer(LogFormat);

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for Printer {
    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        let mut fields = Fields::default();
        attributes.record(&mut fields);
        if let Some(span) = context.span(id) {
            span.extensions_mut().insert(fields);
        }
    }

    fn on_record(&self, id: &Id, values: &Record<'_>, context: Context<'_, S>) {
        if let Some(span) = context.span(id)
            && let Some(fields) = span.extensions_mut().get_mut::<Fields>()
        {
            values.record(fields);
        }
    }

    fn on_event(&self, event: &Event<'_>, context: Context<'_, S>) {
        let mut fields = Fields::default();
        let scope = context.event_scope(event).into_iter();
        for span in scope.flat_map(|scope| scope.from_root()) {
            if let Some(Fields(own)) = span.extensions().get() {
                fields.0.extend(own.clone());
            }
        }
        event.record(&mut fields);
        let time = humantime::format_rfc3339_micros(SystemTime::now());
        let metadata = event.metadata();
        let level = metadata.level().as_str();
        let target = metadata.target();
        let mut fields = fields.0;
        let line = match self.0 {
            LogFormat::Json => {
                let time = time.to_string();
                let head = [
                    ("timestamp", time.as_str()),
                    ("level", level),
                    ("target", target),
                ];
                fields.extend(head.map(|(name, value)| (name.to_owned(), value.into())));
                Value::Object(fields).to_string()
            }
            LogFormat::Text => {
                let message = fields.remove("message").unwrap_or_default();
                let mut line = format!(
                    "{time} {level:>5} {target}: {}",
                    message.as_str().unwrap_or_default()
                );
                for (name, value) in fields {
                    let _ = write!(line, " {name}={value}");
                }
                line
            }
        };
        to_stderr(escape(&line));
    }
}

#[derive(Default)]
struct Fields(Map<String, Value>);

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.record_str(field, &format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.insert(
            field.name().to_owned(),
            reworded(field.name(), value).into(),
        );
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        // The library counts the lines that a rate limit has dropped since the last one.
        if (field.name(), value) != ("suppressed", 0) {
            self.0.insert(field.name().to_owned(), value.into());
        }
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.0.insert(field.name().to_owned(), value.into());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.0.insert(field.name().to_owned(), value.into());
    }
}

/// The value of a field in the words of the CLI, whose users know files, flags and subcommands.
fn reworded<'a>(field: &str, value: &'a str) -> &'a str {
    match LogPhrase::in_field(field, value) {
        None => value,
        Some(LogPhrase::DeniedByGate) => "the files are denied",
        Some(LogPhrase::TranslatorFailed) => "the files are invalid",
        Some(LogPhrase::ConfirmDeletion) => "to publish it, run `portolan confirm`",
        Some(LogPhrase::ConfirmOrAllowDeletion) => {
            "to publish it, run `portolan confirm`, or restart with --allow-mass-deletion"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_phrase_is_reworded_only_in_its_own_field() {
        let denied = LogPhrase::DeniedByGate.text();
        assert_eq!(reworded("outcome", denied), "the files are denied");
        assert_eq!(reworded("node", denied), denied);
    }
}
