//! The files of a support bundle: their names, their size, and the archive.

use flate2::Compression;
use flate2::write::GzEncoder;
use quorate_proto::mask::Secrets;
use quorate_system::files::tar_header;

const ROOT: &str = "support-bundle";
const CUT: &str = "\n[cut]\n";
/// Limits the files of one node or of the application, because an agent chooses their names.
const MAX_FILES: usize = 200;
/// The names of a namespace, a pod and a container fit.
const MAX_NAME_BYTES: usize = 400;

#[derive(Default)]
pub struct Files(Vec<(String, String)>);

impl Files {
    /// Ignores a name that would lead out of its directory.
    pub fn add(&mut self, name: &str, text: String) {
        let is_plain = |part: &str| {
            part.starts_with(|it: char| it.is_ascii_alphanumeric())
                && part
                    .bytes()
                    .all(|it| it.is_ascii_alphanumeric() || b"-_.".contains(&it))
        };
        if self.0.len() < MAX_FILES && name.len() <= MAX_NAME_BYTES && name.split('/').all(is_plain)
        {
            self.0.push((name.to_owned(), text));
        }
    }

    pub fn append(&mut self, prefix: &str, other: Files) {
        self.0.extend(
            other
                .0
                .into_iter()
                .map(|(name, text)| (format!("{prefix}{name}"), text)),
        );
    }

    /// Removes the secrets, and then cuts the largest files until all fit into `bytes`. A log keeps its end.
    pub fn finish(mut self, secrets: &Secrets, mut bytes: usize) -> Self {
        self.0.sort_by_key(|(_, text)| text.len());
        let count = self.0.len();
        for (at, (name, text)) in self.0.iter_mut().enumerate() {
            *text = secrets.mask(text);
            let share = bytes / (count - at);
            if text.len() > share {
                let kept = share.saturating_sub(CUT.len());
                let boundary = |at: &usize| text.is_char_boundary(*at);
                let range = match name.ends_with(".log") {
                    true => 0..(text.len() - kept..).find(boundary).unwrap_or(text.len()),
                    false => (0..=kept).rfind(boundary).unwrap_or(0)..text.len(),
                };
                text.replace_range(range, CUT);
            }
            bytes = bytes.saturating_sub(text.len());
        }
        self.0.sort();
        self
    }

    pub fn pack(self, unix: i64) -> std::io::Result<Vec<u8>> {
        let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
        for (name, text) in self.0 {
            let mut header = tar_header(text.len() as u64, 0o600, unix.unsigned_abs());
            archive.append_data(&mut header, format!("{ROOT}/{name}"), text.as_bytes())?;
        }
        archive.into_inner()?.finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn declared(all: [&str; 2]) -> Secrets {
        let mut secrets = Secrets::default();
        secrets.declare_all(all);
        secrets
    }

    #[test]
    fn files_are_scrubbed_and_share_their_limit() {
        let mut files = Files::default();
        files.add("small.txt", "login hunter22".to_owned());
        files.add("logs/large.log", "ä".repeat(1_000) + "end");
        files.add("large.txt", "start".to_owned() + &"ä".repeat(1_000));
        for name in ["../outside", "/etc/passwd", "a//b", "a b"] {
            files.add(name, String::new());
        }
        let Files(files) = files.finish(&declared(["hunter2", "hunter22"]), 500);
        let [(_, text), (_, log), (_, small)] = &files[..] else {
            panic!("{files:?}")
        };
        assert!(
            text.starts_with("start")
                && text.ends_with(CUT)
                && log.starts_with(CUT)
                && log.ends_with("end")
        );
        assert_eq!(small, "login [redacted]");
        assert!((490..=500).contains(&(text.len() + log.len() + small.len())));
    }

    #[test]
    fn only_the_shortest_secrets_stay_inside_words() {
        let mut files = Files::default();
        files.add("a.txt", "admins log in with pin=in".to_owned());
        let files = files.finish(&declared(["admin", "in"]), 100);
        assert_eq!(files.0[0].1, "[redacted]s log in with pin=[redacted]");
    }
}
