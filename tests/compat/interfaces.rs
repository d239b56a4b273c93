//! Today's protocol, command line and metrics include the releases'.

use crate::coordinator::Coordinator;
use crate::outputs::STARTUP;
use crate::release::{V0_1, each, name, program, run};
use anyhow::{Context, Result, ensure};
use prost::Message;
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorSet};
use quorate_tests::lab::eventually;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Write;
use std::net::TcpStream;

type Names = BTreeSet<String>;
type Protocol = BTreeMap<String, Option<String>>;

fn includes(old: &Names, new: &Names) -> Result<()> {
    ensure!(!old.is_empty(), "nothing to compare");
    let missing: Vec<_> = old.difference(new).collect();
    ensure!(missing.is_empty(), "missing: {missing:#?}");
    Ok(())
}

/// One line for each method, field and enum value, by its place on the wire. A reserved number has no line.
fn protocol(descriptor: &[u8]) -> Result<Protocol> {
    fn add(
        scope: &str,
        messages: &[DescriptorProto],
        enums: &[EnumDescriptorProto],
        to: &mut Protocol,
    ) {
        for it in enums {
            let place = |number: i32| format!("{scope}.{} {number}", it.name());
            let values = it.value.iter();
            to.extend(values.map(|value| (place(value.number()), Some(value.name().to_owned()))));
            let reserved = it
                .reserved_range
                .iter()
                .flat_map(|range| range.start()..=range.end());
            to.extend(reserved.map(|number| (place(number), None)));
        }
        for message in messages {
            let scope = format!("{scope}.{}", message.name());
            for it in &message.field {
                let oneof = it
                    .oneof_index
                    .map(|at| message.oneof_decl[at as usize].name());
                let kind = (it.label(), it.r#type(), it.type_name(), oneof);
                let json_name = it.json_name().replace('_', "").to_lowercase();
                to.insert(
                    format!("{scope} {}", it.number()),
                    Some(format!("{json_name} {kind:?}")),
                );
            }
            let reserved = message
                .reserved_range
                .iter()
                .flat_map(|range| range.start()..range.end());
            to.extend(reserved.map(|number| (format!("{scope} {number}"), None)));
            add(&scope, &message.nested_type, &message.enum_type, to);
        }
    }
    let mut places = Protocol::new();
    for file in FileDescriptorSet::decode(descriptor)?.file {
        add(
            file.package(),
            &file.message_type,
            &file.enum_type,
            &mut places,
        );
        for service in &file.service {
            for it in &service.method {
                let input = (it.input_type(), it.client_streaming());
                let output = (it.output_type(), it.server_streaming());
                let place = format!("{}/{}", service.name(), it.name());
                places.insert(place, Some(format!("{input:?} {output:?}")));
            }
        }
    }
    Ok(places)
}

/// The message, enum or service of a place.
fn owner(place: &str) -> &str {
    place.split([' ', '/']).next().unwrap_or_default()
}

/// Stored orders and JSON outputs have the names, and the frozen channel has the numbers.
#[test]
fn a_field_keeps_its_json_name_and_number_or_the_number_is_reserved() -> Result<()> {
    let new = protocol(quorate_proto::DESCRIPTOR)?;
    let owners = BTreeSet::from_iter(new.keys().map(|place| owner(place)));
    each(|release| {
        let old = fs::read(release.path("descriptor.bin"))?;
        // The names of types appear neither on the wire nor in JSON output.
        let renamed = [
            (".Marks", ".Markers"),
            (".Carrier", ".EndpointRef"),
            ("CARRIER_KIND", "ENDPOINT_REF_KIND"),
            (".EndpointCarrier", ".EndpointRefStatus"),
            (".CreateAuthority", ".CreateCa"),
            (".HandOver", ".TransferLeadership"),
        ];
        let rename = |line: String| {
            renamed
                .iter()
                .filter(|_| release.commit == V0_1)
                .fold(line, |it: String, (old, new)| it.replace(old, new))
                .replace(".PlannedCure", ".PlannedRepair")
        };
        for (place, line) in protocol(&old)? {
            let (place, line) = (rename(place), line.map(rename));
            // A message that is gone was the type of a field or a method, which this checks.
            let is_kept = match new.get(&place) {
                Some(today) => today.is_none() || *today == line,
                None => !owners.contains(owner(&place)),
            };
            ensure!(is_kept, "{place} was {line:?}");
        }
        Ok(())
    })
}

/// The flags in a help text, and the possible values of its flags and arguments.
fn options(help: &str) -> Names {
    let mut names = Names::new();
    for line in help.lines() {
        // The text of an option is indented further than its flags.
        if line.starts_with("  -") || line.starts_with("      --") {
            let words = line.split_whitespace();
            let flags = words.take_while(|word| word.starts_with('-'));
            names.extend(flags.map(|flag| flag.trim_end_matches([',', '.']).to_owned()));
        }
    }
    let flat = help.split_whitespace().collect::<Vec<_>>().join(" ");
    for rest in flat.split("[possible values: ").skip(1) {
        let values = rest.split(']').next().unwrap_or_default();
        names.extend(values.split(", ").map(str::to_owned));
    }
    names
}

#[test]
fn commands_keep_their_flags() -> Result<()> {
    each(|release| {
        for file in release.list("help")? {
            let command = name(&file);
            let mut words = command.split('_');
            let mut today = program(words.next().unwrap_or_default())?;
            let new = options(&run(today.args(words).arg("-h"))?);
            includes(&options(&fs::read_to_string(file)?), &new).context(command)?;
        }
        Ok(())
    })
}

/// The types and series of a scrape, without their values and without the label values that depend on the cluster or version.
fn series(scrape: &str) -> Names {
    let series = |line: &str| {
        let series = line.rsplit_once(' ').unwrap_or_default().0;
        let parts = series
            .split(['{', ',', '}'])
            .map(|it| match it.split_once('=') {
                Some((label @ ("cluster" | "kind" | "version"), _)) => label,
                _ => it,
            });
        parts.collect::<Vec<_>>().join(" ")
    };
    let types = scrape.lines().filter(|line| line.starts_with("# TYPE"));
    let samples = scrape.lines().filter(|line| !line.starts_with('#'));
    types
        .map(str::to_owned)
        .chain(samples.map(series))
        .collect()
}

#[test]
fn metrics_keep_their_names_and_labels() -> Result<()> {
    each(|release| {
        let coordinator = Coordinator::on_state(release)?;
        let old = series(&fs::read_to_string(
            coordinator.release.path("metrics.txt"),
        )?);
        eventually(STARTUP, "the release's metrics", || {
            let mut stream = TcpStream::connect(&coordinator.metrics)?;
            stream.set_read_timeout(Some(STARTUP))?;
            stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
            includes(&old, &series(&std::io::read_to_string(stream)?)).map(Some)
        })
    })
}
