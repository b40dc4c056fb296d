//! `portolan explain`

use std::path::Path;
use std::process::ExitCode;

use portolan::explain::{HttpRequest, InvalidHttpRequest};
use serde_json::{Value, json};

use super::assumptions::{Assumptions, HarmlessFilters};
use super::output::{fail, list, text};
use super::source::{ConfigFiles, place};
use super::unfollowed::unfollowed_sources;
use crate::files::FileOptions;
use crate::findings::some_of;
use crate::print::{complain, print_json, say};
use crate::remote::{Remote, RemoteArgs, encode, runtime};
use crate::terminal::escape;

/// The number of earlier routes that are shown without `--all`.
const MAX_SKIPPED: usize = 5;
/// A longer text pushes its place to the right.
const MAX_ALIGNED: usize = 70;

/// Shows what Envoy does with a request: its listener, route, filters and clusters.
///
/// Describe the request as for curl. The URL gives the use of TLS, the server name, the authority and the port of the
/// listener. The path counts as written, and no header is added. Nothing is sent.
///
/// Exit code: 0 for each outcome, also for "unknown"; 2 if the request or the files are invalid.
#[derive(Debug, clap::Args)]
pub(crate) struct RequestArgs {
    /// The configuration, and then the URL. The configuration is a directory as `portolan serve` reads it, or a file such as a
    /// bootstrap or a config dump. The name `-` reads standard input. Without it, a running control plane answers.
    #[arg(value_name = "[FILES] URL", required = true)]
    words: Vec<String>,
    /// The node group: a folder of the directory, or a group of the control plane.
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// The method. Default: GET.
    #[arg(short = 'X', long = "request", value_name = "METHOD")]
    method: Option<String>,
    /// The method is HEAD.
    #[arg(short = 'I', long, conflicts_with = "method")]
    head: bool,
    /// A header: 'name: value'. The header `host` replaces the authority of the URL.
    #[arg(short = 'H', long = "header", value_name = "HEADER")]
    headers: Vec<String>,
    /// The address and the port of the listener, if they are not those of the URL: ::10.0.0.1:8443, or :::8443.
    #[arg(long, value_name = "::IP:PORT")]
    connect_to: Option<String>,
    /// List each of the first 1,000 earlier routes with the condition that the request fails.
    #[arg(long)]
    all: bool,
    /// For a running control plane: an id or a label of `portolan history`, or `model`. Default: the served configuration.
    #[arg(long, value_name = "NAME")]
    configuration: Option<String>,
    #[command(flatten)]
    harmless: HarmlessFilters,
    #[command(flatten)]
    ignored: IgnoredCurlFlags,
    #[command(flatten)]
    options: FileOptions,
    #[command(flatten)]
    remote: RemoteArgs,
}

/// Flags that do not change the request, so that a curl command can be pasted.
#[derive(Debug, clap::Args)]
struct IgnoredCurlFlags {
    #[arg(long, hide = true)]
    path_as_is: bool,
    #[arg(short, long, hide = true)]
    globoff: bool,
    #[arg(short = 'k', long, hide = true)]
    insecure: bool,
    #[arg(short, long, hide = true)]
    silent: bool,
    #[arg(short, long, hide = true)]
    include: bool,
    #[arg(short, long, hide = true)]
    verbose: bool,
}

pub(crate) fn request(args: &RequestArgs) -> ExitCode {
    match explanation(args) {
        Ok(explanation) if args.remote.json => print_json(&explanation),
        Ok(explanation) => say(describe(&explanation, args.all)),
        Err(error) => return fail(&error),
    }
    ExitCode::SUCCESS
}

fn explanation(args: &RequestArgs) -> Result<Value, String> {
    let url = args.words.last().map_or("", String::as_str);
    let request = args
        .request(url)
        .map_err(|error| escape(&error.to_string()))?;
    let path = match (&args.words[..], &args.group, &args.configuration) {
        ([path, _], _, None) => path,
        ([_, _], _, Some(_)) => {
            return Err("--configuration is for a running control plane, not for files".to_owned());
        }
        ([_], Some(group), _) => {
            return of_control_plane(args, group, url).map_err(|error| escape(&error));
        }
        _ => return Err(
            "expected a directory or a file before the URL, or --group for a running control plane"
                .to_owned(),
        ),
    };
    let files = ConfigFiles::load(Path::new(path), &args.options)?;
    if let Some(warning) = unfollowed_sources(Path::new(path), &files) {
        complain(format_args!("warning: {warning}"));
    }
    let group = args.group.as_deref();
    ConfigFiles::check_group(&[&files], group)?;
    let folders = files.folders();
    if group.is_none() && !folders.is_empty() && !files.serves_without_folder() {
        return Err(format!(
            "choose a folder with --group: {}",
            some_of(folders.iter(), folders.len())
        ));
    }
    let assumptions = Assumptions::new(&args.options.proxies(), &args.harmless);
    let evaluator = assumptions.evaluator(files.snapshot(group), None);
    let mut explanation = json!(evaluator.explain(&request));
    let steps = explanation["steps"].as_array_mut().into_iter().flatten();
    files.locate(steps.map(|step| (group, step)));
    Ok(explanation)
}

fn of_control_plane(args: &RequestArgs, group: &str, url: &str) -> Result<Value, String> {
    let mut query = form_urlencoded::Serializer::new(String::new());
    query.extend_pairs([("url", url), ("method", args.method())]);
    query.extend_pairs(args.headers.iter().map(|header| ("header", header)));
    query.extend_pairs(args.connect_to.iter().map(|to| ("connect_to", to)));
    query.extend_pairs(args.configuration.iter().map(|id| ("configuration", id)));
    let harmless = args.harmless.names.iter();
    query.extend_pairs(harmless.map(|name| ("harmless_filter", name)));
    let path = format!("groups/{}/explain?{}", encode(group), query.finish());
    runtime()?
        .block_on(Remote::new(&args.remote)?.get(&path))
        .map_err(|failure| failure.text)
}

impl RequestArgs {
    fn method(&self) -> &str {
        self.method
            .as_deref()
            .unwrap_or(if self.head { "HEAD" } else { "GET" })
    }

    fn request(&self, url: &str) -> Result<HttpRequest, InvalidHttpRequest> {
        let mut request = HttpRequest::new(url)?.with_method(self.method())?;
        for line in &self.headers {
            request = request.with_header_line(line)?;
        }
        match &self.connect_to {
            Some(to) => request.with_connect_to(to),
            None => Ok(request),
        }
    }
}

fn code_of(step: &Value) -> Option<&str> {
    step["code"].as_str()
}

/// A line for each step. The earlier routes that the request does not take are a `near_miss` if their path matches, and else
/// `skipped`. Without `shows_all`, a list of more than [`MAX_SKIPPED`] shows only near misses, and one line counts the rest.
fn describe(explanation: &Value, shows_all: bool) -> String {
    let steps = list(explanation, "steps");
    let count = |code: &str| {
        steps
            .iter()
            .filter(|step| code_of(step) == Some(code))
            .count()
    };
    let near = count("near_miss");
    let other = count("skipped");
    // The routes whose path matches are the most useful, so the others yield to them.
    let (mut near_left, mut other_left) = match near + other {
        _ if shows_all => (near, other),
        ..=MAX_SKIPPED => (near, other),
        _ => (near.min(MAX_SKIPPED), 0),
    };
    let mut hidden = near + other - near_left - other_left;
    // The label, the text and the place in the files.
    let mut rows: Vec<(String, String, Option<String>)> = Vec::new();
    let mut is_in_host = false;
    for step in steps {
        let left = match code_of(step) {
            Some("near_miss") => &mut near_left,
            Some("skipped") => &mut other_left,
            code => {
                // The count follows the routes, so it precedes the first other step after the virtual host.
                if hidden > 0 && is_in_host {
                    let count = format!("{hidden} routes; --all lists them");
                    rows.push(("skipped".to_owned(), count, None));
                    hidden = 0;
                }
                is_in_host |= code == Some("virtual_host");
                rows.push((text(&step["label"]), text(&step["text"]), place(step)));
                continue;
            }
        };
        if let Some(rest) = left.checked_sub(1) {
            *left = rest;
            rows.push(("skipped".to_owned(), text(&step["text"]), place(step)));
        }
    }
    if let Some(caveat) = explanation["caveat"].as_str() {
        rows.push(("note".to_owned(), escape(caveat), None));
    }
    let widths = rows
        .iter()
        .filter(|row| row.2.is_some())
        .map(|row| row.1.chars().count());
    let width = widths
        .filter(|width| *width <= MAX_ALIGNED)
        .max()
        .unwrap_or_default();
    let line = |(label, text, place): (String, String, Option<String>)| match place {
        Some(place) => format!("{label:<13} {text:<width$}  {place}"),
        None => format!("{label:<13} {text}"),
    };
    rows.into_iter().map(line).collect::<Vec<_>>().join("\n")
}
