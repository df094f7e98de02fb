//! One attribute: numbers, switches, addresses, with ranges. Each reader returns `None` for an
//! attribute that is left out, and for one whose problem it has reported.

use crate::{code::Code, diagnostic::Findings, text::shown};
use core::{
    fmt::Display,
    net::IpAddr,
    ops::{Range, RangeInclusive},
};
use roxmltree::{Attribute, Node};

/// Where the beginning of an element stands: `<` and its name, with its prefix.
pub(crate) fn tag_span(node: Node<'_, '_>) -> Range<usize> {
    let start = node.range().start;
    start..start.saturating_add(1 + written_name(node).len())
}

/// Where the value of this attribute stands, or the element if it has none.
pub(crate) fn span_of(element: Node<'_, '_>, name: &str) -> Range<usize> {
    attribute(element, name).map_or_else(|| tag_span(element), |attribute| attribute.range_value())
}

/// The name of an element as the file has it, with its prefix.
#[must_use]
pub fn written_name<'a>(node: Node<'a, '_>) -> &'a str {
    let text = node.document().input_text().get(node.range()).unwrap_or("");
    let tag = text.strip_prefix('<').unwrap_or(text);
    tag.split(|c: char| c.is_ascii_whitespace() || matches!(c, '/' | '>')).next().unwrap_or("")
}

/// Whether this element belongs to `cluster.conf`. One of an XML namespace means something else,
/// also if its name is known, unless everything around it is of that namespace.
pub(crate) fn is_ours(node: Node<'_, '_>) -> bool {
    let namespace = node.tag_name().namespace();
    let around = node.parent_element().map(|parent| parent.tag_name().namespace());
    namespace.is_none() || around.is_none_or(|around| around == namespace)
}

/// Whether this is an element of `cluster.conf` with this name.
pub(crate) fn is_named(node: Node<'_, '_>, name: &str) -> bool {
    node.is_element() && node.tag_name().name() == name && is_ours(node)
}

/// The child elements of this name.
pub(crate) fn children<'a, 'input>(
    parent: Node<'a, 'input>,
    name: &str,
) -> impl Iterator<Item = Node<'a, 'input>> {
    parent.children().filter(move |node| is_named(*node, name))
}

/// The first child element of this name.
pub(crate) fn child<'a, 'input>(parent: Node<'a, 'input>, name: &str) -> Option<Node<'a, 'input>> {
    children(parent, name).next()
}

/// The attribute of this name without an XML namespace. The search of the XML reader ignores
/// namespaces.
#[must_use]
pub fn attribute<'a, 'input>(node: Node<'a, 'input>, name: &str) -> Option<Attribute<'a, 'input>> {
    node.attributes().find(|given| given.namespace().is_none() && given.name() == name)
}

/// A compulsory attribute; reports that it is missing, with an example of what to write.
pub(crate) fn required<'a, 'input>(
    node: Node<'a, 'input>,
    name: &'static str,
    example: &str,
    findings: &mut Findings<'_>,
) -> Option<Attribute<'a, 'input>> {
    let found = attribute(node, name);
    if found.is_none() {
        let message = format!("`<{}>` has no `{name}`", node.tag_name().name());
        findings.report(Code::MissingAttribute, tag_span(node), message, format!("add {example}"));
    }
    found
}

/// An attribute that may be left out. An empty one counts as left out, as it did for the cluster
/// suite, and is reported.
pub(crate) fn optional<'a, 'input>(
    node: Node<'a, 'input>,
    name: &str,
    findings: &mut Findings<'_>,
) -> Option<Attribute<'a, 'input>> {
    let given = attribute(node, name)?;
    if !given.value().trim().is_empty() {
        return Some(given);
    }
    let message = format!("`{name}` is empty, so it is ignored");
    let help = "write a value, or remove it";
    findings.report(Code::ValueReplaced, given.range_value(), message, help);
    None
}

/// The treatment of a number outside its range.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum OutOfRange {
    /// Nothing sensible can be done with it.
    Refused,
    /// The cluster suite took 0 as not given.
    ZeroIsDefault,
    /// The same, and it used every number from this one on; the nearest that can be used has the
    /// same purpose.
    ClampedFrom(u64),
}

/// The permitted values of a number, and the advice for others.
#[derive(Debug)]
pub(crate) struct Number<T> {
    pub(crate) range: RangeInclusive<T>,
    pub(crate) out_of_range: OutOfRange,
    /// The unit after the number in messages, such as " ms".
    pub(crate) unit: &'static str,
    pub(crate) help: &'static str,
}

impl<T: Copy + Display + PartialOrd + TryFrom<u64>> Number<T> {
    /// A number without a unit, which is refused outside its range.
    pub(crate) const fn new(range: RangeInclusive<T>, help: &'static str) -> Self {
        Self { range, out_of_range: OutOfRange::Refused, unit: "", help }
    }

    /// The same, but 0 stands for the default.
    pub(crate) const fn or_zero(range: RangeInclusive<T>, help: &'static str) -> Self {
        Self { range, out_of_range: OutOfRange::ZeroIsDefault, unit: "", help }
    }

    /// Returns the number in the optional attribute `name` of `node`.
    pub(crate) fn of(
        &self,
        node: Node<'_, '_>,
        name: &str,
        findings: &mut Findings<'_>,
    ) -> Option<T> {
        self.read(&optional(node, name, findings)?, findings)
    }

    /// The number in this attribute; `None`, and reported, if it is none or cannot be used.
    pub(crate) fn read(
        &self,
        attribute: &Attribute<'_, '_>,
        findings: &mut Findings<'_>,
    ) -> Option<T> {
        let text = attribute.value().trim();
        let text = text.strip_prefix('+').unwrap_or(text);
        let digits = text.bytes().take_while(u8::is_ascii_digit).count();
        let (digits, rest) = text.split_at(digits);
        // The cluster suite read `5405/udp` as 5405. But `10,000` is not 10, and `10 s` not 10 ms.
        let is_unit = rest.is_empty() || self.unit.is_empty() || rest.trim() == self.unit.trim();
        let is_number =
            !digits.is_empty() && is_unit && !rest.contains(|c: char| c.is_ascii_digit());
        let number = is_number.then(|| digits.parse::<u64>().unwrap_or(u64::MAX));
        let used = number.and_then(|number| self.used(number));
        if rest.is_empty() && used.is_some() && used == number.and_then(|n| T::try_from(n).ok()) {
            return used;
        }
        let name = attribute.name();
        let found = format!("`{name}` is \"{}\"", shown(attribute.value()));
        let span = attribute.range_value();
        let (low, high, unit) = (self.range.start(), self.range.end(), self.unit);
        let expected = format!("expected a number from {low} to {high}{unit}");
        if let Some(used) = used {
            let message = format!("{found}, {expected}; {used}{unit} is used");
            findings.report(Code::ValueReplaced, span, message, self.help);
            return Some(used);
        }
        let negative = text.strip_prefix('-').is_some_and(|rest| rest.parse::<u64>().is_ok());
        // The cluster suite read what does not begin with a digit as 0, and `0x10` as well.
        let is_zero = !negative && digits.bytes().all(|digit| digit == b'0');
        if is_zero && self.out_of_range != OutOfRange::Refused {
            let message = format!("{found}, {expected}; the default is used");
            findings.report(Code::ValueReplaced, span, message, self.help);
            return None;
        }
        let is_number = rest.is_empty() && !digits.is_empty() || negative;
        let code = if is_number { Code::OutOfRange } else { Code::NotANumber };
        findings.report(code, span, format!("{found}, {expected}"), self.help);
        None
    }

    /// The number that is used where this one is written, if any is.
    fn used(&self, number: u64) -> Option<T> {
        let (low, high) = (*self.range.start(), *self.range.end());
        let is_outside =
            |from| matches!(self.out_of_range, OutOfRange::ClampedFrom(first) if from >= first);
        match T::try_from(number).ok() {
            Some(exact) if self.range.contains(&exact) => Some(exact),
            _ if !is_outside(number) => None,
            Some(below) if below < low => Some(low),
            _ => Some(high),
        }
    }
}

impl Number<u64> {
    /// A time in seconds, which is refused outside its range.
    pub(crate) const fn seconds(range: RangeInclusive<u64>, help: &'static str) -> Self {
        Self { range, out_of_range: OutOfRange::Refused, unit: " s", help }
    }

    /// A time in milliseconds, which is refused outside its range.
    pub(crate) const fn milliseconds(range: RangeInclusive<u64>, help: &'static str) -> Self {
        Self { range, out_of_range: OutOfRange::Refused, unit: " ms", help }
    }
}

/// A switch that the cluster suite read as a number: 0 is off, and so was everything that is no
/// number.
pub(crate) fn switch(node: Node<'_, '_>, name: &str, findings: &mut Findings<'_>) -> bool {
    let Some(attribute) = optional(node, name, findings) else { return false };
    let text = attribute.value().trim();
    let is_on = text.parse::<u64>().is_ok_and(|number| number != 0);
    if !matches!(text, "0" | "1") {
        let number = u8::from(is_on);
        let message = format!(
            "`{name}` is \"{}\", expected \"1\" or \"0\"; \"{number}\" is used",
            shown(attribute.value())
        );
        let help = format!("write {name}=\"1\" to switch it on, {name}=\"0\" to switch it off");
        findings.report(Code::ValueReplaced, attribute.range_value(), message, help);
    }
    is_on
}

/// One of a few words, each with what it stands for; `None`, and reported, if it is none of them.
pub(crate) fn choice<T: Copy>(
    node: Node<'_, '_>,
    name: &str,
    choices: &[(&str, T)],
    findings: &mut Findings<'_>,
) -> Option<T> {
    let attribute = optional(node, name, findings)?;
    let text = attribute.value().trim();
    let found = choices.iter().find(|(word, _)| text.eq_ignore_ascii_case(word));
    if let Some(&(_, meaning)) = found {
        return Some(meaning);
    }
    let words: Vec<String> = choices.iter().map(|(word, _)| format!("\"{word}\"")).collect();
    let expected = words.join(" or ");
    let message = format!("`{name}` is \"{}\", expected {expected}", shown(attribute.value()));
    let help = format!("write {name}={}", words.join(&format!(" or {name}=")));
    findings.report(Code::UnknownChoice, attribute.range_value(), message, help);
    None
}

/// Whether a multicast to this address reaches other machines.
pub(crate) fn reaches_other_machines(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(v4) => v4.is_multicast(),
        // The scope is the low half of the second byte: 0 is reserved, 1 never leaves the machine.
        IpAddr::V6(v6) => v6.is_multicast() && v6.segments().first().is_some_and(|s| s & 0xf >= 2),
    }
}

/// An address for multicast; `None`, and reported, if it cannot be used for that. One that should
/// not is reported as well.
pub(crate) fn multicast_address(
    node: Node<'_, '_>,
    name: &str,
    help: &str,
    findings: &mut Findings<'_>,
) -> Option<IpAddr> {
    let attribute = optional(node, name, findings)?;
    let span = attribute.range_value();
    let Ok(address) = attribute.value().trim().parse() else {
        let value = shown(attribute.value());
        let message = format!("`{name}` is \"{value}\", expected an IPv4 or IPv6 address");
        findings.report(Code::BadAddress, span, message, help);
        return None;
    };
    if !reaches_other_machines(address) {
        let confined = address.is_multicast();
        let what = if confined { "never leaves the machine" } else { "is not a multicast address" };
        let expected = "expected one in 224.0.0.0/4 or ff00::/8";
        let message = format!("{address} {what}, {expected}");
        findings.report(Code::NotMulticast, span, message, help);
        return None;
    }
    if let IpAddr::V4(v4) = address
        && let [224, 0, 0, _] = v4.octets()
    {
        let message = format!("{address} is in 224.0.0.0/24, which routing protocols use");
        findings.report(Code::MulticastReserved, span, message, help);
    }
    Some(address)
}
