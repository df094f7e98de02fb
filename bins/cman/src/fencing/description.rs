//! The metadata of an agent, which it prints with `-o metadata`.

use roxmltree::{Document, Node, ParsingOptions};

/// The actions of an agent.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct Description {
    /// Its default action.
    pub(crate) usual: Option<String>,
    /// The supported actions.
    pub(crate) actions: Vec<String>,
    /// The options that have a default, with that.
    pub(crate) defaults: Vec<(String, String)>,
}

impl Description {
    /// Reads metadata. `None` if it is none.
    pub(crate) fn read(metadata: &str) -> Option<Self> {
        let options = ParsingOptions { allow_dtd: true, ..ParsingOptions::default() };
        let document = Document::parse_with_options(metadata.trim_start(), options).ok()?;
        let named = |element: &'static str| {
            document.descendants().filter(move |node| node.has_tag_name(element))
        };
        let default_of = |parameter: Node<'_, '_>| {
            let content = parameter.children().find(|node| node.has_tag_name("content"))?;
            let name = parameter.attribute("name")?.to_owned();
            Some((name, content.attribute("default")?.to_owned()))
        };
        let defaults: Vec<_> = named("parameter").filter_map(default_of).collect();
        let lower = str::to_ascii_lowercase;
        let actions: Vec<_> =
            named("action").filter_map(|node| node.attribute("name")).map(lower).collect();
        let usual = defaults.iter().find(|(name, _)| name == "action").map(|(_, it)| lower(it));
        (!actions.is_empty()).then_some(Self { usual, actions, defaults })
    }

    /// Whether the agent can do this.
    pub(crate) fn has(&self, action: &str) -> bool {
        self.actions.iter().any(|known| known == action)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_of_the_standard_agents_is_understood() {
        let text = "\n<?xml version=\"1.0\" ?>\n<resource-agent name=\"fence_x\"><parameters>\
                    <parameter name=\"action\" unique=\"0\" required=\"1\">\
                    <getopt mixed=\"-o, --action=[action]\" />\
                    <content type=\"string\" default=\"reboot\"  /></parameter></parameters>\
                    <actions><action name=\"on\" automatic=\"0\"/><action name=\"off\" />\
                    <action name=\"status\" /></actions></resource-agent>";
        let description = Description::read(text).unwrap();
        assert_eq!(description.usual.as_deref(), Some("reboot"));
        assert_eq!(description.defaults, [("action".to_owned(), "reboot".to_owned())]);
        assert!(description.has("status") && !description.has("monitor"));
    }

    #[test]
    fn anything_else_is_no_description() {
        for text in ["", "usage: fence_x", "<a/>", "<actions></actions>"] {
            assert_eq!(Description::read(text), None, "{text}");
        }
    }
}
