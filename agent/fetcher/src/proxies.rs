//! The proxies for files from the web, as the agent's environment names them. Supervisors have no
//! environment, so the names travel with the task's other settings.

use headroom_linux::subnet::Subnet;
use serde::{Deserialize, Serialize};
use ureq::{Proxy, http::Uri};

/// The values of `http_proxy`, `https_proxy`, `all_proxy` and `no_proxy`, in small or capital letters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proxies {
    http: Option<String>,
    https: Option<String>,
    /// Hosts that are reached directly, with commas.
    except: Option<String>,
}

impl Proxies {
    /// Reads them by `variable`.
    pub fn of(variable: impl Fn(&str) -> Option<String>) -> Self {
        let set = |name: &str| {
            let found = variable(name).or_else(|| variable(&name.to_uppercase()));
            found.filter(|value| !value.is_empty())
        };
        Self {
            http: set("http_proxy").or_else(|| set("all_proxy")),
            https: set("https_proxy").or_else(|| set("all_proxy")),
            except: set("no_proxy"),
        }
    }

    /// The proxy for an `http://` or `https://` address, if there is one.
    pub(super) fn find(&self, address: &str) -> Result<Option<Proxy>, ureq::Error> {
        let named = if address.starts_with("https:") { &self.https } else { &self.http };
        let Some(named) = named else { return Ok(None) };
        let hosts = self.except.as_deref().unwrap_or_default().split(',').map(str::trim);
        let uri: Option<Uri> = address.parse().ok();
        let ip = uri.as_ref().and_then(|uri| uri.host()?.trim_matches(['[', ']']).parse().ok());
        // As in curl, a network matches only a host that is written as an address.
        let mut networks = hosts.clone().filter_map(|host| host.parse::<Subnet>().ok());
        if ip.is_some_and(|ip| networks.any(|network| network.contains(Subnet::single(ip)))) {
            return Ok(None);
        }
        let named = Proxy::new(named)?;
        let mut proxy = Proxy::builder(named.protocol()).host(named.host()).port(named.port());
        if let Some(user) = named.username() {
            proxy = proxy.username(user).password(named.password().unwrap_or_default());
        }
        for host in hosts.filter(|host| !host.is_empty()) {
            // As in curl, a name stands for the names below it, too.
            let below = format!(".{}", host.trim_start_matches(['*', '.']));
            proxy = proxy.no_proxy(host).no_proxy(&below);
        }
        proxy.build().map(Some)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_scheme_has_its_proxy_and_some_hosts_have_none() {
        let proxies = Proxies::of(|name| {
            let value = match name {
                "http_proxy" => "http://me:p%40ss@one:81",
                "ALL_PROXY" => "two:82",
                "NO_PROXY" => "localhost, example.com, 10.62.0.0/24",
                _ => return None,
            };
            Some(value.to_owned())
        });
        let find = |address| proxies.find(address).unwrap().unwrap();
        let one = find("http://a/b");
        assert_eq!((one.host(), one.port(), one.password()), ("one", 81, Some("p@ss")));
        assert_eq!((find("https://a/b").host(), find("https://a/b").port()), ("two", 82));
        for (uri, is_direct) in
            [("http://a.example.com/", true), ("http://localhost/", true), ("http://b/", false)]
        {
            assert_eq!(one.is_no_proxy(&uri.parse().unwrap()), is_direct, "{uri}");
        }
        assert!(proxies.find("https://10.62.0.7:5000/v2/").unwrap().is_none());
        assert!(proxies.find("https://10.62.1.7:5000/v2/").unwrap().is_some());
        assert!(Proxies::of(|_| Some(String::new())).find("http://a").unwrap().is_none());
    }
}
