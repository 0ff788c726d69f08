//! Hadoop's configuration files, such as `yarn-site.xml`: read by Hadoop's rules, and written.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};
use roxmltree::{Document, Node, ParsingOptions};

/// How deep files may include each other. It also ends a circle.
const MAX_INCLUDE_DEPTH: usize = 8;
/// How many variables of one value are replaced, as in Hadoop. The others stay as they are.
const MAX_SUBSTITUTIONS: usize = 20;

/// The reason why a configuration file cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("cannot read {}: {problem}", path.display())]
pub struct SiteError {
    path: PathBuf,
    problem: Problem,
}

#[derive(Debug, thiserror::Error)]
enum Problem {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("it is not valid XML: {0}")]
    Xml(#[from] roxmltree::Error),
    #[error("it is not valid {0}")]
    Encoding(&'static str),
    #[error("its root element is <{0}>, not <configuration>")]
    Root(String),
    #[error("it is included through more than {MAX_INCLUDE_DEPTH} files, or by itself")]
    TooDeep,
    #[error("it refers to the external entity {0}; use <xi:include> instead")]
    ExternalEntity(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Property {
    value: String,
    /// No later file or job can change it.
    is_final: bool,
}

/// The properties of one or several files.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Site {
    properties: BTreeMap<String, Property>,
}

impl Site {
    pub(crate) fn read(path: &Path) -> Result<Site, SiteError> {
        let mut site = Site::default();
        site.add_file(path, 0)?;
        Ok(site)
    }

    /// Adds the properties of a file that Hadoop reads later.
    pub(crate) fn merge(&mut self, later: &Site) {
        for (name, property) in &later.properties {
            self.add(name, property.clone());
        }
    }

    /// The value with its variables replaced, and without blanks around it. An empty one counts as missing.
    pub(crate) fn get(&self, name: &str) -> Option<String> {
        let value = self.expand(&self.properties.get(name)?.value);
        let value = value.trim();
        (!value.is_empty()).then(|| value.to_owned())
    }

    /// The items of a value that are separated by commas.
    pub(crate) fn list(&self, name: &str) -> Vec<String> {
        let value = self.get(name).unwrap_or_default();
        value.split(',').map(str::trim).filter(|it| !it.is_empty()).map(str::to_owned).collect()
    }

    pub(crate) fn is(&self, name: &str, value: &str) -> bool {
        self.get(name).is_some_and(|found| found.eq_ignore_ascii_case(value))
    }

    pub(crate) fn set(&mut self, name: &str, value: &str) {
        self.properties.insert(name.into(), Property { value: value.into(), is_final: false });
    }

    pub(crate) fn retain(&mut self, keeps: impl Fn(&str) -> bool) {
        self.properties.retain(|name, _| keeps(name));
    }

    /// Replaces the variables that a value takes from this process's environment, which tasks do not have.
    pub(crate) fn bind_environment(&mut self) {
        let empty = Site::default();
        for property in self.properties.values_mut() {
            property.value = empty.expand(&property.value);
        }
    }

    pub(crate) fn to_xml(&self) -> String {
        let escaped =
            |text: &str| text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        let mut xml = "<?xml version=\"1.0\"?>\n<configuration>\n".to_owned();
        for (name, property) in &self.properties {
            let name = escaped(name);
            let value = escaped(&property.value);
            let is_final = if property.is_final { "<final>true</final>" } else { "" };
            xml += &format!(
                "<property><name>{name}</name><value>{value}</value>{is_final}</property>\n"
            );
        }
        xml + "</configuration>\n"
    }

    fn add(&mut self, name: &str, property: Property) {
        if !self.properties.get(name).is_some_and(|earlier| earlier.is_final) {
            self.properties.insert(name.into(), property);
        }
    }

    fn add_file(&mut self, path: &Path, depth: usize) -> Result<(), SiteError> {
        let error = |problem: Problem| SiteError { path: path.into(), problem };
        if depth > MAX_INCLUDE_DEPTH {
            return Err(error(Problem::TooDeep));
        }
        let bytes = fs::read(path).map_err(|it| error(it.into()))?;
        let text = decode(&bytes).map_err(error)?;
        let options = ParsingOptions { allow_dtd: true, ..ParsingOptions::default() };
        let document = Document::parse_with_options(&text, options).map_err(|it| match it {
            roxmltree::Error::UnknownEntityReference(name, _) if text.contains("<!ENTITY") => {
                error(Problem::ExternalEntity(name))
            }
            it => error(it.into()),
        })?;
        let root = document.root_element();
        match root.tag_name().name() {
            "configuration" => self.add_element(root, path, depth),
            "property" if depth > 0 => self.add_element(root, path, depth),
            other => Err(error(Problem::Root(other.into()))),
        }
    }

    fn add_element(
        &mut self,
        element: Node<'_, '_>,
        path: &Path,
        depth: usize,
    ) -> Result<(), SiteError> {
        match element.tag_name().name() {
            "property" => {
                if let Some(name) = field(element, "name")
                    && let Some(value) = field(element, "value")
                {
                    let is_final = field(element, "final").is_some_and(|it| it == "true");
                    self.add(name.trim(), Property { value, is_final });
                }
                Ok(())
            }
            "include" => {
                let href = element.attribute("href").unwrap_or_default();
                let href = href.strip_prefix("file://").unwrap_or(href);
                let included = path.with_file_name("").join(href);
                match child(element, "fallback") {
                    Some(fallback) if !included.exists() => self.add_element(fallback, path, depth),
                    _ => self.add_file(&included, depth + 1),
                }
            }
            _ => element.children().try_for_each(|child| self.add_element(child, path, depth)),
        }
    }

    fn expand(&self, value: &str) -> String {
        let mut value = value.to_owned();
        for _ in 0..MAX_SUBSTITUTIONS {
            let known = value.match_indices("${").find_map(|(start, _)| {
                let (name, _) = value[start + 2..].split_once('}')?;
                Some((start..start + name.len() + 3, self.variable(name)?))
            });
            let Some((place, replacement)) = known else { break };
            value.replace_range(place, &replacement);
        }
        value
    }

    /// `NAME`, `env.NAME`, `env.NAME-DEFAULT` or `env.NAME:-DEFAULT`.
    fn variable(&self, name: &str) -> Option<String> {
        let Some(variable) = name.strip_prefix("env.") else {
            return Some(self.properties.get(name)?.value.clone());
        };
        if let Some((variable, default)) = variable.split_once(":-") {
            let value = std::env::var(variable).ok().filter(|it| !it.is_empty());
            return Some(value.unwrap_or_else(|| default.into()));
        }
        match variable.split_once('-') {
            Some((variable, default)) => {
                Some(std::env::var(variable).unwrap_or_else(|_| default.into()))
            }
            None => std::env::var(variable).ok(),
        }
    }
}

impl<Name: AsRef<str>, Value: AsRef<str>> FromIterator<(Name, Value)> for Site {
    fn from_iter<I: IntoIterator<Item = (Name, Value)>>(properties: I) -> Self {
        let mut site = Site::default();
        for (name, value) in properties {
            site.set(name.as_ref(), value.as_ref());
        }
        site
    }
}

fn child<'a, 'input>(element: Node<'a, 'input>, name: &str) -> Option<Node<'a, 'input>> {
    element.children().find(|child| child.tag_name().name() == name)
}

/// A part of a property, which is an element or an attribute. Comments may interrupt its text.
fn field(property: Node<'_, '_>, name: &str) -> Option<String> {
    let texts =
        child(property, name).into_iter().flat_map(|it| it.children()).filter(Node::is_text);
    let text: String = texts.filter_map(|it| it.text()).collect();
    if text.is_empty() { property.attribute(name).map(str::to_owned) } else { Some(text) }
}

/// The first bytes name the encoding, as in appendix F of XML 1.0.
fn decode(bytes: &[u8]) -> Result<String, Problem> {
    let encoding = match bytes {
        [b'<', 0, ..] => UTF_16LE,
        [0, b'<', ..] => UTF_16BE,
        _ => declared_encoding(bytes).map_or(UTF_8, Encoding::output_encoding),
    };
    let (text, encoding, is_malformed) = encoding.decode(bytes);
    if is_malformed { Err(Problem::Encoding(encoding.name())) } else { Ok(text.into_owned()) }
}

fn declared_encoding(bytes: &[u8]) -> Option<&'static Encoding> {
    let start = bytes.utf8_chunks().next()?.valid();
    let (declaration, _) = start.strip_prefix("<?xml")?.split_once("?>")?;
    let label = declaration.split_once("encoding")?.1.split(['"', '\'']).nth(1)?;
    Encoding::for_label(label.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    const INCLUDE: &str = r#"<xi:include xmlns:xi="http://www.w3.org/2001/XInclude""#;

    fn read(files: &[(&str, &[u8])]) -> Result<Site, SiteError> {
        let folder = tempfile::tempdir().expect("a directory");
        for (name, bytes) in files {
            fs::write(folder.path().join(name), bytes).expect("a file");
        }
        Site::read(&folder.path().join(files[0].0))
    }

    fn parse(properties: &str) -> Site {
        read(&[("a", format!("<configuration>{properties}</configuration>").as_bytes())])
            .expect("valid")
    }

    #[test]
    fn every_encoding_gives_the_same_value() {
        let text = "<configuration>\r\n<property><name> a </name>\
            <value>\r\n é </value></property></configuration>";
        let with_mark = format!("\u{feff}{text}");
        let declared = format!("<?xml version='1.0' encoding='ISO-8859-1'?>{text}");
        for bytes in [
            text.as_bytes().to_vec(),
            with_mark.as_bytes().to_vec(),
            with_mark.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            with_mark.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            declared.chars().map(|it| it as u8).collect(),
        ] {
            assert_eq!(read(&[("a", &bytes)]).expect("valid").get("a").as_deref(), Some("é"));
        }
    }

    #[test]
    fn a_file_is_decoded_as_it_declares() {
        for (encoding, euro) in [("windows-1252", 0x80), ("ISO-8859-15", 0xa4)] {
            let start = format!(
                "<?xml version='1.0' encoding='{encoding}'?><configuration><property name='a' value='"
            );
            let bytes = [start.as_bytes(), &[euro], b"'/></configuration>"].concat();
            assert_eq!(read(&[("a", &bytes)]).expect("valid").get("a").as_deref(), Some("€"));
        }
    }

    #[test]
    fn the_last_value_counts_unless_an_earlier_one_is_final() {
        let site = parse(
            "<property name='a' value='1'/><property name='a' value='2'/><!-- <property name='a' value='3'/> -->
             <property><name>b</name><value>x<!-- y --><![CDATA[<z>]]>&amp;</value><final>true</final></property>
             <property name='b' value='other'/><property><name>a</name><value/></property>",
        );
        assert_eq!(site.get("a").as_deref(), Some("2"));
        assert_eq!(site.get("b").as_deref(), Some("x<z>&"));
        assert_eq!(read(&[("a", site.to_xml().as_bytes())]).expect("valid"), site);
    }

    #[test]
    fn known_variables_are_replaced() {
        let site = Site::from_iter([
            ("host", "${env.NO_SUCH_VARIABLE:-rm}"),
            ("address", "${unknown}${host}:1"),
            ("circle", "${circle}x"),
        ]);
        assert_eq!(site.get("address").as_deref(), Some("${unknown}rm:1"));
        assert!(site.get("circle").is_some_and(|it| it.starts_with("${circle}x")));
    }

    #[test]
    fn included_files_are_read() {
        let main = format!(
            "<configuration>{INCLUDE} href='b'/>
             {INCLUDE} href='none'><xi:fallback><property name='c' value='3'/></xi:fallback>
             </xi:include></configuration>"
        );
        let other = b"<configuration><property name='b' value='2'/></configuration>";
        let site = read(&[("a", main.as_bytes()), ("b", other)]).expect("valid");
        assert_eq!(site, Site::from_iter([("b", "2"), ("c", "3")]));
    }

    #[test]
    fn a_broken_file_is_named_with_its_problem() {
        let circle = format!("<configuration>{INCLUDE} href='a'/></configuration>");
        let missing = format!("<configuration>{INCLUDE} href='none'/></configuration>");
        for (bytes, words) in [
            (&b""[..], "a: it is not valid XML"),
            (b"<configuration>\n<property></configuration>", "at 2:"),
            (b"<html/>", "is <html>"),
            (b"<configuration>\xe9</configuration>", "not valid UTF-8"),
            (
                b"<!DOCTYPE c [<!ENTITY e SYSTEM 'e'>]><configuration>&e;</configuration>",
                "entity e",
            ),
            (circle.as_bytes(), "by itself"),
            (missing.as_bytes(), "none: No such file"),
        ] {
            let error = read(&[("a", bytes)]).expect_err("refused").to_string();
            assert!(error.contains(words), "{error}");
        }
    }
}
