//! Parses the text of a file as XML, and explains the problem if it is not well-formed.
//!
//! The limits here protect the daemon from a file that would keep the XML parser busy for a long
//! time. No real configuration comes close to them.

use crate::{
    code::Code,
    diagnostic::{Diagnostic, Findings},
    lookalikes,
    source::Source,
    text::shown,
};
use roxmltree::{Document, Error, Node, ParsingOptions};
use std::borrow::Cow;

/// The largest file that is read, in bytes. 4096 nodes with fencing take about a third of it.
pub const FILE_SIZE_MAX: usize = 4 << 20;
/// The most XML nodes: elements, comments and pieces of text. 4096 cluster nodes with fencing
/// need about a third of them.
const NODES_MAX: u32 = 200_000;
/// The most attributes of one element. The parser needs quadratic time to check them.
const ATTRIBUTES_MAX: usize = 2_000;
/// The deepest nesting of elements, so that programs may walk the tree recursively. A real
/// configuration needs six levels, for the fence devices of a node.
const DEPTH_MAX: usize = 100;
/// The most declarations of XML namespaces. The parser copies them from element to element.
const NAME_SPACES_MAX: usize = 100;

/// Refuses a file that is too large. This check comes before all others.
pub(crate) fn check_size(bytes: &[u8]) -> Result<(), Box<Diagnostic>> {
    if bytes.len() <= FILE_SIZE_MAX {
        return Ok(());
    }
    Err(Box::new(Diagnostic::without_place(
        Code::TooLarge,
        format!("the file has more than {FILE_SIZE_MAX} bytes"),
        "check that this is the right file; one node takes about 100 bytes",
    )))
}

/// Indexes the lines of a text. A text that is empty, or too expensive to parse, is refused.
pub(crate) fn source(text: &str) -> Result<Source<'_>, Box<Diagnostic>> {
    if text.trim().is_empty() {
        return Err(Box::new(Diagnostic::without_place(
            Code::Empty,
            "the file is empty, expected a `<cluster>` element".to_owned(),
            "write a configuration; cluster.conf(5) begins with a complete example",
        )));
    }
    let source = Source::new(text);
    match find_excess(&source) {
        Some(problem) => Err(Box::new(problem)),
        None => Ok(source),
    }
}

/// Looks for constructs that would take the parser much longer than the size of the file justifies.
fn find_excess(source: &Source<'_>) -> Option<Diagnostic> {
    let refuse = |offset, what: String| {
        let help = "no cluster.conf needs that; check that this is the right file".to_owned();
        Some(Diagnostic::at(source, offset..offset + 1, Code::TooLarge, what, help))
    };
    let text = source.text();
    if let Some((at, _)) = text.match_indices("xmlns").nth(NAME_SPACES_MAX) {
        return refuse(at, format!("more than {NAME_SPACES_MAX} mentions of `xmlns`"));
    }

    // A tag cannot contain `<`, so all attributes of an element lie between two of these
    // characters. Each attribute has two quotation marks. A piece that begins with `!` is a comment
    // or a declaration, and has no attributes.
    let mut offset = 0;
    for piece in text.split('<') {
        if !piece.starts_with('!') && piece.matches(['"', '\'']).count() / 2 > ATTRIBUTES_MAX {
            return refuse(
                offset,
                format!("one element has more than {ATTRIBUTES_MAX} attributes"),
            );
        }
        offset += piece.len() + 1;
    }
    None
}

/// Returns the text that is given to the parser.
///
/// This is normally the text of the file. But XML forbids whitespace before `<?xml ...?>`, and
/// people often leave some there. In that case the declaration is replaced with spaces, so that all
/// offsets and line numbers stay the same.
pub(crate) fn markup<'s>(source: &Source<'s>, findings: &mut Findings<'_>) -> Cow<'s, str> {
    let text = source.text();
    let declaration = text.trim_start_matches([' ', '\t', '\r', '\n']);
    let begin = text.len() - declaration.len();
    if begin == 0 || !is_declaration(declaration) {
        return Cow::Borrowed(text);
    }
    let Some(end) = declaration.find("?>").map(|end| begin + end + 2) else {
        return Cow::Borrowed(text);
    };

    let message = "there is whitespace before `<?xml`, so other programs will refuse this file";
    let help = "remove it: `<?xml` must be at the very beginning";
    findings.report(Code::BlanksBeforeDeclaration, begin..begin + "<?xml".len(), message, help);

    let blank = |byte: u8| if byte == b'\n' { '\n' } else { ' ' };
    let mut markup: String = text.bytes().take(end).map(blank).collect();
    markup.push_str(text.get(end..).unwrap_or(""));
    Cow::Owned(markup)
}

fn is_declaration(text: &str) -> bool {
    text.strip_prefix("<?xml").is_some_and(|rest| rest.starts_with([' ', '\t', '\r', '\n']))
}

/// Parses `markup` into a tree of elements.
pub(crate) fn document<'m>(
    source: &Source<'_>,
    markup: &'m str,
    findings: &mut Findings<'_>,
) -> Result<Document<'m>, Box<Diagnostic>> {
    let parse = |allow_dtd| {
        let options = ParsingOptions { allow_dtd, nodes_limit: NODES_MAX, entity_resolver: None };
        Document::parse_with_options(markup, options)
    };
    // The first attempt allows no document type declaration (DTD).
    let mut parsed = parse(false);

    // A document type declaration is harmless as long as it declares no entities or defaults.
    let declares_nothing = || !["<!ENTITY", "<!ATTLIST"].iter().any(|what| markup.contains(what));
    if matches!(parsed, Err(Error::DtdDetected)) && declares_nothing() {
        let at = doctype(markup);
        let message = "`<!DOCTYPE ...>` has no effect";
        let help = "remove it; cluster.conf(5) lists all elements";
        findings.report(Code::NoEffect, at..at + "<!DOCTYPE".len(), message, help);
        parsed = parse(true);
    }

    let document = parsed.map_err(|error| Box::new(explain(source, &error)))?;
    check_depth(source, &document)?;
    Ok(document)
}

/// Refuses the first element that has [`DEPTH_MAX`] elements around it.
fn check_depth(source: &Source<'_>, document: &Document<'_>) -> Result<(), Box<Diagnostic>> {
    // `ancestors` also yields the element itself, and the document node above the outermost
    // element.
    let is_too_deep = |element: &Node<'_, '_>| element.ancestors().nth(DEPTH_MAX + 1).is_some();
    let Some(element) = document.descendants().filter(Node::is_element).find(is_too_deep) else {
        return Ok(());
    };
    let at = element.range().start;
    let message = format!("elements are nested more than {DEPTH_MAX} levels deep");
    let help = "no cluster.conf needs that; check that this is the right file".to_owned();
    Err(Box::new(Diagnostic::at(source, at..at + 1, Code::TooLarge, message, help)))
}

/// Returns the offset of the document type declaration.
fn doctype(markup: &str) -> usize {
    markup.find("<!DOCTYPE").unwrap_or(0)
}

/// Explains why the XML parser refuses the file.
fn explain(source: &Source<'_>, error: &Error) -> Diagnostic {
    let start = match error {
        Error::UnclosedRootNode | Error::UnexpectedEndOfStream => source.text().trim_end().len(),
        Error::DtdDetected => doctype(source.text()),
        other => source.offset_of(other.pos().row, other.pos().col),
    };
    let (code, message, help) = explanation(error);

    // A typographic quotation mark or a similar character is a better explanation, if there is one.
    let is_comment = matches!(error, Error::InvalidComment(_));
    if code == Code::Malformed
        && !is_comment
        && let Some((span, message, help)) = lookalikes::explain(source, start)
    {
        return Diagnostic::at(source, span, code, message, help);
    }
    let span = start..start.saturating_add(1);
    Diagnostic::at(source, span, code, message, help)
}

/// Translates an error of the parser into a code, a message and advice.
fn explanation(error: &Error) -> (Code, String, String) {
    let malformed = |message: String, help: String| (Code::Malformed, message, help);
    match error {
        Error::DtdDetected => (
            Code::DtdRefused,
            "a document type declaration with entities is not allowed".to_owned(),
            "remove `<!DOCTYPE ...>`: entities can expand a small file into a huge one".to_owned(),
        ),
        Error::NodesLimitReached
        | Error::AttributesLimitReached
        | Error::NamespacesLimitReached => (
            Code::TooLarge,
            format!("more than {NODES_MAX} elements, comments and pieces of text"),
            "no cluster.conf needs that; check that this is the right file".to_owned(),
        ),
        Error::UnexpectedCloseTag(open, close, _) => wrong_close_tag(&shown(open), &shown(close)),
        Error::UnclosedRootNode | Error::UnexpectedEndOfStream => malformed(
            "the file ends inside an element, expected `</cluster>` at its end".to_owned(),
            "close each element with `/>` or with its closing tag; was the file cut short?"
                .to_owned(),
        ),
        Error::NoRootNode => malformed(
            "the file contains no element, expected `<cluster ...>`".to_owned(),
            "cluster.conf(5) begins with a complete example".to_owned(),
        ),
        Error::DuplicatedAttribute(name, _) => malformed(
            format!("`{}` is given twice in one element, expected once", shown(name)),
            "remove one of the two".to_owned(),
        ),
        Error::InvalidAttributeValue(_) => malformed(
            "`<` is not allowed in a value".to_owned(),
            "write `&lt;` instead, or add the missing quotation mark before it".to_owned(),
        ),
        Error::UnknownEntityReference(..) | Error::MalformedEntityReference(_) => malformed(
            "`&` must begin one of `&amp;` `&lt;` `&gt;` `&quot;` `&apos;` `&#N;`".to_owned(),
            "write `&amp;` for the character itself".to_owned(),
        ),
        Error::InvalidComment(_) => malformed(
            "`--` is not allowed inside a comment".to_owned(),
            "write a single `-`, or another character".to_owned(),
        ),
        Error::UnknownNamespace(prefix, _) => malformed(
            format!("the prefix `{}:` is not declared", shown(prefix)),
            "write the name without a prefix".to_owned(),
        ),
        Error::NonXmlChar(c, _) => malformed(
            format!("the character U+{:04X} is not allowed in XML", u32::from(*c)),
            "remove it".to_owned(),
        ),
        Error::InvalidChar(expected, found, _) => {
            let expected = format!("`{}`", char::from(*expected));
            unexpected(&expected, *found)
        }
        Error::InvalidChar2(expected, found, _) => unexpected(expected, *found),
        Error::UnexpectedDeclaration(_) => malformed(
            "`<?xml ...?>` must be at the very beginning of the file".to_owned(),
            "move it there, or remove it".to_owned(),
        ),
        Error::UnknownToken(_) => malformed(
            "this is outside of `<cluster>...</cluster>`".to_owned(),
            "remove it; everything must be inside one `<cluster>` element".to_owned(),
        ),
        other => {
            // The parser's message ends with the line and the column, which are shown anyway.
            let text = other.to_string();
            let message = text.rsplit_once(" at ").map_or(text.as_str(), |(before, _)| before);
            malformed(shown(message), GENERAL_HELP.to_owned())
        }
    }
}

/// Explains a closing tag `</close>` that appears where `</open>` is expected.
fn wrong_close_tag(open: &str, close: &str) -> (Code, String, String) {
    let message = format!("`</{close}>` closes `<{open}>`, expected `</{open}>`");
    let help = format!("write `</{open}>` first, or close `<{open}` with `/>` where it is opened");
    (Code::Malformed, message, help)
}

/// The advice for errors that have no specific one.
const GENERAL_HELP: &str = "correct the XML here; it looks like <element name=\"value\"/>";

/// Explains an unexpected byte. Unless it is ASCII, it is only a part of a character.
fn unexpected(expected: &str, found: u8) -> (Code, String, String) {
    let found = if found.is_ascii() { format!("`{}`", char::from(found)) } else { "this".into() };
    let help = match expected {
        "a quote" => "put the value in quotation marks: name=\"value\"",
        "`\"`" | "`'`" => "end the value before it with a quotation mark: name=\"value\"",
        _ => GENERAL_HELP,
    };
    let expected = if expected == "a quote" { "a quotation mark" } else { expected };
    let message = shown(&format!("{found}, expected {expected}"));
    (Code::Malformed, message, help.to_owned())
}
