//! Where the allocators of a cluster are, and whom of them to trust.

use crate::discovery::{
    address::Address,
    leader_watch::Follower,
    redirects::{self, NoLeader},
    stream::Stream,
    url::EnsembleUrl,
};
use headroom_tls::Trust;
use hyper_util::rt::TokioIo;
use serde::{Deserialize, Deserializer, de::Error as _};
use std::{fmt, pin::Pin, str::FromStr};
use tonic::transport::{Channel, Endpoint, Uri};
use tower::service_fn;

/// `node1`, `http://node1:5050`, `node1,node2,node3`, `zk://node1,node2,node3/headroom`, or
/// `file:///PATH` of a file with such a `zk://` URL.
#[derive(Clone, Debug, Default)]
pub struct Allocators {
    places: Places,
    /// Set: only who proves the cluster's key counts.
    trust: Option<Trust>,
}

#[derive(Clone, Debug)]
enum Places {
    /// The only one.
    One(Address),
    /// One of them leads.
    Several(Vec<Address>),
    /// The ensemble knows who leads.
    Ensemble(Follower),
}

/// Stands for the leader that the ensemble names. An allocator on loopback refuses requests for other names than
/// its machine's, as foreign web pages send them. Any address will do.
const LEADER: &str = "http://127.0.0.1";

type Opening = Pin<Box<dyn Future<Output = Result<Channel, tonic::transport::Error>> + Send>>;

impl Allocators {
    /// Connects to the leading allocator. The channel finds the next leader when its connection
    /// breaks. `settings` completes the endpoint.
    ///
    /// # Errors
    /// Nobody answers, or nobody leads.
    pub async fn connect(
        &self,
        settings: impl FnOnce(Endpoint) -> Endpoint,
    ) -> Result<Channel, tonic::transport::Error> {
        let endpoint = match &self.places {
            Places::One(address) => address.uri(),
            Places::Several(addresses) => addresses.first().map(Address::uri).unwrap_or_default(),
            Places::Ensemble(_) => Uri::from_static(LEADER),
        };
        self.open_channel(settings(endpoint.into())).await
    }

    /// In a box, because an `async fn` would be compiled again in each program that calls it.
    #[inline(never)]
    fn open_channel(&self, endpoint: Endpoint) -> Opening {
        if self.trust.is_none() && self.is_one() {
            return Box::pin(async move { endpoint.connect().await });
        }
        let allocators = self.clone();
        let connector = service_fn(move |_: Uri| {
            let allocators = allocators.clone();
            async move { allocators.open().await.map(TokioIo::new) }
        });
        Box::pin(async move { endpoint.connect_with_connector(connector).await })
    }

    /// For one of the many agents of a cluster: they do not all go to a new leader at once.
    #[must_use]
    pub fn for_agent(mut self) -> Self {
        if let Places::Ensemble(follower) = &mut self.places {
            follower.set_for_agent();
        }
        self
    }

    /// Only who proves the cluster's key counts, whatever the ensemble or a standby says.
    #[must_use]
    pub fn trusting(self, trust: Option<Trust>) -> Self {
        Self { trust, ..self }
    }

    /// Whom these trust. `None`: whoever answers.
    #[must_use]
    pub const fn trust(&self) -> Option<&Trust> {
        self.trust.as_ref()
    }

    /// Whether this is the only allocator of its cluster.
    #[must_use]
    pub const fn is_one(&self) -> bool {
        matches!(self.places, Places::One(_))
    }

    /// Opens a connection to the leading allocator.
    ///
    /// # Errors
    /// Nobody answers, nobody leads, or the leader can't prove the cluster's key.
    pub async fn open(&self) -> Result<Box<dyn Stream>, NoLeader> {
        redirects::connect(&self.leader().await?, self.trust()).await
    }

    /// The `host:port` of the leading allocator, or of one that redirects to it.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub async fn leader(&self) -> Result<String, NoLeader> {
        Ok(match &self.places {
            Places::One(address) => address.place(),
            Places::Several(addresses) => {
                let places = addresses.iter().map(Address::place).collect();
                redirects::first_of(places, self.trust()).await?
            }
            Places::Ensemble(follower) => follower.leader(self.trust()).await?,
        })
    }

    /// A `host:port` in the allocators' network.
    #[must_use]
    pub fn place(&self) -> String {
        match &self.places {
            Places::One(address) => address.place(),
            Places::Several(addresses) => addresses.first().map(Address::place).unwrap_or_default(),
            Places::Ensemble(follower) => follower.url.first_member(),
        }
    }
}

impl Default for Places {
    fn default() -> Self {
        Self::One(Address::default())
    }
}

impl FromStr for Allocators {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let places = if EnsembleUrl::is_scheme_of(text) {
            text.parse().map(Follower::new).map(Places::Ensemble)?
        } else {
            let mut addresses: Vec<Address> =
                text.split(',').map(str::parse).collect::<Result<_, _>>()?;
            match addresses.len() {
                1 => Places::One(addresses.remove(0)),
                _ => Places::Several(addresses),
            }
        };
        Ok(Self { places, trust: None })
    }
}

/// Without the password of an ensemble.
impl fmt::Display for Allocators {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.places {
            Places::One(address) => address.fmt(f),
            Places::Several(addresses) => {
                let places: Vec<_> = addresses.iter().map(Address::place).collect();
                f.write_str(&places.join(","))
            }
            Places::Ensemble(follower) => follower.url.fmt(f),
        }
    }
}

impl<'de> Deserialize<'de> for Allocators {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn the_text_says_how_many_there_are() {
        for (text, printed, place) in [
            ("node7", "http://node7:5050", "node7:5050"),
            ("a, http://b:81", "a:5050,b:81", "a:5050"),
            ("zk://me:secret@a:2181,b/headroom", "zk://a:2181,b/headroom", "a:2181"),
        ] {
            let allocators: Allocators = text.parse().expect(text);
            assert_eq!(allocators.to_string(), printed);
            assert_eq!(allocators.place(), place);
        }
        for text in ["", "a,", "zk://a", "a,zk://b/c"] {
            assert!(text.parse::<Allocators>().is_err(), "{text:?} was taken");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn whatever_is_taken_is_printed_so_that_it_is_taken_again(
            text in "(http://)?[a-z0-9.:\\[\\]@/, -]{0,30}", noise in "\\PC*",
        ) {
            for text in [&text, &noise].into_iter().filter(|text| !text.contains("file:")) {
                let Ok(allocators) = text.parse::<Allocators>() else { continue };
                let printed = allocators.to_string();
                let again = printed.parse::<Allocators>();
                prop_assert_eq!(again.map(|again| again.to_string()), Ok(printed));
            }
        }
    }
}
