//! Closes the connections of those whose keys and secrets count no more.

use headroom_allocator_service::driver::Driver;
use headroom_server::connections::Table;
use std::time::Duration;
use tokio::time::sleep;

/// Time for agents to take in that they are members.
const FAREWELL: Duration = Duration::from_secs(2);

/// Runs until the driver ends.
pub async fn part_with(driver: Driver, table: Table) {
    let mut changes = driver.access_changes();
    // It must not keep the driver alive.
    drop(driver);
    let mut former = changes.borrow_and_update().clone();
    while changes.changed().await.is_ok() {
        let now = changes.borrow_and_update().clone();
        let gone = former.credentials.keys().filter(|key| !now.credentials.contains_key(*key));
        let gone: Vec<_> = gone.cloned().collect();
        if !gone.is_empty() {
            table.close_those_of(&gone);
        }
        if now.is_closed() && !former.is_closed() {
            // Agents hear of their membership first, and connect again. Who comes from now on is asked for proof, or
            // has an invitation.
            let count = table.count();
            sleep(FAREWELL).await;
            table.close_unproven(count);
        }
        former = now;
    }
}
