//! A state belongs to one machine. A copy that was simply started on another would count as the newer coordinator, however old its records.

use crate::store::{Key, Store, Transaction};
use quorate_proto::v1::Problem;

const MACHINE_ID: &str = "/etc/machine-id";

/// The id of the machine that first ran on this state since it was made or restored.
pub fn key() -> Key {
    Key::meta("machine")
}

/// Fails if the state is another machine's.
pub async fn claim(store: &Store) -> Result<(), Problem> {
    let id = std::fs::read_to_string(MACHINE_ID).unwrap_or_default();
    claim_as(store, id.trim()).await
}

async fn claim_as(store: &Store, id: &str) -> Result<(), Problem> {
    // As in many containers: only the epoch tells two of them apart.
    if id.is_empty() {
        return Ok(());
    }
    match store.read::<String>(&key())? {
        Some(owner) if owner == id => {}
        Some(_) => return Err(copied()),
        None => {
            store
                .commit(Transaction::new().put(key(), &id.to_owned()))
                .await?;
        }
    }
    Ok(())
}

fn copied() -> Problem {
    Problem::new("refused-copied", "this state is that of another machine's coordinator")
        .at(MACHINE_ID)
        .because("it was copied here, or this machine has got a new id; agents could be split between the two")
        .next(
            "if this one is to be the coordinator: systemctl stop quorate-coordinator on both, then here: \
             quorate backup --offline FILE; quorate restore --force FILE",
        )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_first_machine_runs_on_a_state() {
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
