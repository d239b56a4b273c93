//! Finds the address of a coordinator that answers, without waiting for one that drops packets.

use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// The head start of each address over the next.
pub const STAGGER: Duration = Duration::from_millis(250);
/// A standby that becomes the leader closes the connections that it holds, and then accepts new ones.
const REDIAL: Duration = Duration::from_millis(500);

/// Dials the addresses in order, beside each other, and returns the first that succeeds. One that fails is dialed again until every
/// address has failed once. The error is then that of the first address, or `None` if there is no address.
pub async fn first_to_answer<T, E, F>(
    addresses: &[String],
    dial: impl Fn(String) -> F,
) -> Result<(String, T), Option<E>>
where
    T: Send + 'static,
    E: Send + 'static,
    F: Future<Output = Result<T, E>> + Send + 'static,
{
    let mut attempts = JoinSet::new();
    let start = |attempts: &mut JoinSet<_>, at: usize, delay: Duration| {
        let attempt = dial(addresses[at].clone());
        attempts.spawn(async move {
            if !delay.is_zero() {
                sleep(delay).await;
            }
            (at, attempt.await)
        });
    };
    let mut errors = Vec::new();
    for at in 0..addresses.len() {
        start(&mut attempts, at, STAGGER.saturating_mul(at as u32));
        errors.push(None);
    }
    while let Some(Ok((at, result))) = attempts.join_next().await {
        match result {
            Ok(it) => return Ok((addresses[at].clone(), it)),
            Err(error) => errors[at] = Some(error),
        }
        if errors.iter().all(Option::is_some) {
            break;
        }
        start(&mut attempts, at, REDIAL);
    }
    Err(errors.into_iter().flatten().next())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::Instant;

    /// Returns the result and its time in milliseconds. `elected` refuses for the first three seconds.
    async fn dial(addresses: &[&str]) -> (Result<String, Option<String>>, u128) {
        let begun = Instant::now();
        let addresses = Vec::from_iter(addresses.iter().map(|it| (*it).to_owned()));
        let found = first_to_answer(&addresses, |address| async move {
            match address.as_str() {
                "up" => return Ok(()),
                "elected" if begun.elapsed().as_secs() >= 3 => return Ok(()),
                "silent" => sleep(Duration::from_secs(10)).await,
                _ => {}
            }
            Err(address)
        });
        (found.await.map(|it| it.0), begun.elapsed().as_millis())
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_address_delays_neither_a_working_one_nor_one_that_starts_to_work() {
        assert_eq!(dial(&["up", "silent"]).await, (Ok("up".into()), 0));
        assert_eq!(dial(&["silent", "up"]).await, (Ok("up".into()), 250));
        assert_eq!(
            dial(&["silent", "elected"]).await,
            (Ok("elected".into()), 3_250)
        );
        assert_eq!(
            dial(&["silent", "refuses"]).await,
            (Err(Some("silent".into())), 10_000)
        );
        assert_eq!(dial(&["refuses"]).await, (Err(Some("refuses".into())), 0));
    }
}
