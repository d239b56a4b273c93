//! Today's protocol, command line and metrics include the releases'.

use crate::coordinator::Coordinator;
use crate::outputs::STARTUP;
use crate::release::{V0_1, each, name, program, run};
use anyhow::{Context, Result, ensure};
use prost::Message;
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorSet};
use quorate_tests::lab::eventually;
use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::net::TcpStream;

type Names = BTreeSet<String>;

fn includes(old: &Names, new: &Names) -> Result<()> {
    ensure!(!old.is_empty(), "nothing to compare");
    let missing: Vec<_> = old.difference(new).collect();
    ensure!(missing.is_empty(), "missing: {missing:#?}");
    Ok(())
}

/// One line for each method, field and enum value.
fn protocol(descriptor: &[u8]) -> Result<Names> {
    fn add(
        scope: &str,
        messages: &[DescriptorProto],
        enums: &[EnumDescriptorProto],
        to: &mut Names,
    ) {
        for it in enums {
            let values = it.value.iter().map(|value| (value.name(), value.number()));
            to.extend(values.map(|value| format!("{scope}.{} {value:?}", it.name())));
        }
        for message in messages {
            let scope = format!("{scope}.{}", message.name());
            for it in &message.field {
                let oneof = it
                    .oneof_index
                    .map(|at| message.oneof_decl[at as usize].name());
                let kind = (it.label(), it.r#type(), it.type_name(), oneof);
                let json_name = it.json_name().replace('_', "").to_lowercase();
                to.insert(format!("{scope}.{json_name} = {} {kind:?}", it.number()));
            }
            add(&scope, &message.nested_type, &message.enum_type, to);
        }
    }
    let mut names = Names::new();
    for file in FileDescriptorSet::decode(descriptor)?.file {
        add(
            file.package(),
            &file.message_type,
            &file.enum_type,
            &mut names,
        );
        for service in &file.service {
            for it in &service.method {
                let input = (it.input_type(), it.client_streaming());
                let output = (it.output_type(), it.server_streaming());
                let service = service.name();
                let method = it.name();
                names.insert(format!("{service}/{method} {input:?} {output:?}"));
            }
        }
    }
    Ok(names)
}

#[test]
fn the_protocol_keeps_its_json_names_and_numbers() -> Result<()> {
    each(|release| {
        let old = fs::read(release.path("descriptor.bin"))?;
        // The names of types appear neither on the wire nor in JSON output.
        let renamed = [
            (".Marks", ".Markers"),
            (".Carrier", ".EndpointRef"),
            ("CARRIER_KIND", "ENDPOINT_REF_KIND"),
            (".EndpointCarrier", ".EndpointRefStatus"),
            (".CreateAuthority", ".CreateCa"),
            (".PlannedCure", ".PlannedRepair"),
            (".HandOver", ".TransferLeadership"),
        ];
        let rename = |line| {
            renamed
                .iter()
                .filter(|_| release.commit == V0_1)
                .fold(line, |it: String, (old, new)| it.replace(old, new))
        };
        let old = protocol(&old)?.into_iter().map(rename).collect();
        includes(&old, &protocol(quorate_proto::DESCRIPTOR)?)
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
