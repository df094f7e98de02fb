//! Finds elements and attributes, and reads single values: numbers, switches and addresses.
//!
//! Each reader returns `None` both for an attribute that is left out, and for one whose problem it
//! has reported. The original cman read values very leniently, and its files must stay usable. So a
//! value that it accepted is often replaced with a warning, instead of being refused.

use crate::{code::Code, diagnostic::Findings, text::shown};
use core::{
    fmt::Display,
    net::IpAddr,
    ops::{Range, RangeInclusive},
};
use roxmltree::{Attribute, Node};

/// Returns the range of the `<` and the name with which an element begins.
pub(crate) fn tag_span(node: Node<'_, '_>) -> Range<usize> {
    let start = node.range().start;
    start..start.saturating_add(1 + written_name(node).len())
}

/// Returns the range of an attribute's value, or of the element's name if the attribute is missing.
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

/// Whether this element belongs to `cluster.conf`. An element in a different XML namespace than its
/// parent belongs to another program, even if cman knows its name.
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

/// Finds the attribute that has this name and no XML namespace. The parser's own search would also
/// match attributes in other namespaces.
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

/// An attribute that may be left out. An empty one counts as left out, as it did in the original
/// cman, and is reported.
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
    /// The number is an error.
    Refused,
    /// The number 0 selects the default, as in the original cman. Others are errors.
    ZeroIsDefault,
    /// The number 0 selects the default. The original cman accepted all numbers from the given one
    /// upwards, so these are replaced by the nearest limit of the range. Lower ones are errors.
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

    /// A number without a unit, for which 0 selects the default.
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

    /// Returns the number in this attribute, or reports why it cannot be used as it is.
    pub(crate) fn read(
        &self,
        attribute: &Attribute<'_, '_>,
        findings: &mut Findings<'_>,
    ) -> Option<T> {
        let text = attribute.value().trim();
        let text = text.strip_prefix('+').unwrap_or(text);
        let digit_count = text.bytes().take_while(u8::is_ascii_digit).count();
        let (digits, rest) = text.split_at(digit_count);

        // The original cman ignored text after the digits, as in `5405/udp`. That is still allowed,
        // unless it would change the meaning: `10,000` is not 10, and `10 s` is not 10 ms.
        let is_suffix_harmless =
            rest.is_empty() || self.unit.is_empty() || rest.trim() == self.unit.trim();
        let is_number = !digits.is_empty()
            && is_suffix_harmless
            && !rest.contains(|c: char| c.is_ascii_digit());
        let number = is_number.then(|| digits.parse::<u64>().unwrap_or(u64::MAX));
        let used = number.and_then(|number| self.used(number));
        // Only a plain number that is used unchanged needs no message.
        if rest.is_empty() && used.is_some() && used == number.and_then(|n| T::try_from(n).ok()) {
            return used;
        }

        let name = attribute.name();
        let found = format!("`{name}` is \"{}\"", shown(attribute.value()));
        let span = attribute.range_value();
        let low = self.range.start();
        let high = self.range.end();
        let unit = self.unit;
        let expected = format!("expected a number from {low} to {high}{unit}");
        // The number is usable, but had a suffix or was clamped.
        if let Some(used) = used {
            let message = format!("{found}, {expected}; {used}{unit} is used");
            findings.report(Code::ValueReplaced, span, message, self.help);
            return Some(used);
        }

        let negative = text.strip_prefix('-').is_some_and(|rest| rest.parse::<u64>().is_ok());
        // The original cman read `0x10`, and any text that does not begin with a digit, as 0.
        let is_zero = !negative && digits.bytes().all(|digit| digit == b'0');
        if is_zero && self.out_of_range != OutOfRange::Refused {
            let message = format!("{found}, {expected}; the default is used");
            findings.report(Code::ValueReplaced, span, message, self.help);
            return None;
        }

        let is_plain_number = rest.is_empty() && !digits.is_empty() || negative;
        let code = if is_plain_number { Code::OutOfRange } else { Code::NotANumber };
        findings.report(code, span, format!("{found}, {expected}"), self.help);
        None
    }

    /// Returns `number` if it is in the range, or the nearest limit if it may be clamped.
    fn used(&self, number: u64) -> Option<T> {
        let low = *self.range.start();
        let high = *self.range.end();
        let may_clamp =
            matches!(self.out_of_range, OutOfRange::ClampedFrom(first) if number >= first);
        match T::try_from(number).ok() {
            Some(exact) if self.range.contains(&exact) => Some(exact),
            _ if !may_clamp => None,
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

/// Reads a switch, which should be `1` or `0`. As in the original cman, any other positive number
/// means on, and any other text means off.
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

/// Reads an attribute that must be one of the words in `choices`, and returns its meaning.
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

/// Reads a multicast address. One that is reserved for routing protocols only gets a warning.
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
