//! Binds the state to one machine. Otherwise a copy started on another machine would count as the newer coordinator, however old its
//! records are.

use quorate_proto::v1::{Code, Problem};
use quorate_store::{Key, Store, Transaction};

const MACHINE_ID: &str = "/etc/machine-id";

/// The key of the ID of the first machine that used this state since init or restore.
pub fn key() -> Key {
    Key::meta("machine")
}

/// Fails if the state belongs to another machine.
pub async fn claim(store: &Store) -> Result<(), Problem> {
    claim_as(store, &id()).await
}

/// A store that several coordinators share belongs to no machine.
pub async fn release(store: &Store) -> Result<(), Problem> {
    if store.revision_of(&key()).is_some() {
        store.commit(Transaction::new().delete(key())).await?;
    }
    Ok(())
}

/// Empty if the machine has none.
pub fn id() -> String {
    std::fs::read_to_string(MACHINE_ID)
        .unwrap_or_default()
        .trim()
        .to_owned()
}

async fn claim_as(store: &Store, id: &str) -> Result<(), Problem> {
    // Many containers have no machine ID. Then only the epoch distinguishes coordinators.
    if id.is_empty() {
        return Ok(());
    }
    match store.read::<String>(&key())? {
        Some(owner) if owner == id => {}
        Some(_) => return Err(copied()),
        None => store.put(key(), &id).await?,
    }
    Ok(())
}

fn copied() -> Problem {
    Problem::new(Code::RefusedCopied, "the state directory belongs to the coordinator of another machine")
        .at(MACHINE_ID)
        .because("it was copied here, or this machine's ID has changed; agents could be split between two coordinators")
        .next(
            "to make this machine the coordinator: systemctl stop quorate-coordinator on both, then run here: quorate coordinator backup --offline FILE; quorate coordinator restore --force FILE",
        )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn state_is_bound_to_the_first_machine() {
        let store = Store::in_memory();
        for (id, runs) in [
            ("", true),
            ("a", true),
            ("b", false),
            ("", true),
            ("b", false),
            ("a", true),
        ] {
            assert_eq!(claim_as(&store, id).await.is_ok(), runs, "{id:?}");
        }
    }
}
