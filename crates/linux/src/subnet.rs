//! A network in CIDR notation.

use serde::Deserialize;
use std::{
    net::{IpAddr, Ipv6Addr},
    str::FromStr,
};

/// IPv4 networks are mapped into `::ffff:0:0/96`, as the filter has them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "String")]
pub struct Subnet {
    address: Ipv6Addr,
    bits: u8,
}

const MAPPED_BITS: u8 = 96;
const ALL_BITS: u8 = 128;

impl Subnet {
    /// The network of `address` whose prefix has this many bits, counted in the address's own family.
    pub fn new(address: IpAddr, bits: u8) -> Self {
        let (address, bits) = match address {
            IpAddr::V4(address) => (address.to_ipv6_mapped(), bits + MAPPED_BITS),
            IpAddr::V6(address) => (address, bits),
        };
        Self { address: Ipv6Addr::from_bits(address.to_bits() & mask(bits)), bits }
    }

    /// The network of only this address.
    pub fn single(address: IpAddr) -> Self {
        Self::new(address, most_bits(address))
    }

    pub const fn address(self) -> Ipv6Addr {
        self.address
    }

    pub const fn bits(self) -> u8 {
        self.bits
    }

    pub fn contains(self, other: Self) -> bool {
        self.bits <= other.bits
            && other.address.to_bits() & mask(self.bits) == self.address.to_bits()
    }
}

fn mask(bits: u8) -> u128 {
    u128::MAX.checked_shl((ALL_BITS - bits).into()).unwrap_or(0)
}

const fn most_bits(address: IpAddr) -> u8 {
    if address.is_ipv4() { ALL_BITS - MAPPED_BITS } else { ALL_BITS }
}

impl FromStr for Subnet {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || format!("{text:?} is not a network; write it as 10.0.0.0/8 or fd00::/8");
        let (address, bits) = text.split_once('/').map_or((text, None), |(a, b)| (a, Some(b)));
        let address: IpAddr = address.parse().map_err(|_| invalid())?;
        let most = most_bits(address);
        let bits = bits.map_or(Some(most), |bits| bits.parse().ok()).filter(|bits| *bits <= most);
        Ok(Self::new(address, bits.ok_or_else(invalid)?))
    }
}

impl TryFrom<String> for Subnet {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn networks_are_parsed_and_bad_ones_are_named() {
        let subnet = |text: &str| text.parse::<Subnet>().expect(text);
        assert_eq!(subnet("10.1.2.3/8"), subnet("::ffff:10.0.0.0/104"));
        assert!(subnet("10.0.0.0/8").contains(subnet("10.255.0.1")));
        assert!(!subnet("10.0.0.0/8").contains(subnet("11.0.0.1")));
        assert!(subnet("::/0").contains(subnet("fd00::1")));
        for bad in ["", "db.example.com", "10.0.0.0/33", "10.0.0.0/", "::/129", "10.0.0.0/-1"] {
            assert!(bad.parse::<Subnet>().expect_err(bad).contains(&format!("{bad:?}")));
        }
    }
}
