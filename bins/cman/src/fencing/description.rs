//! The metadata of a fence agent: an XML document with its actions and options, which it prints
//! when it is run with `-o metadata`.

use roxmltree::{Document, Node, ParsingOptions};

/// The parts of the metadata that cman uses.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct Description {
    /// The action that the agent performs if none is given.
    pub(crate) default_action: Option<String>,
    /// The supported actions.
    pub(crate) actions: Vec<String>,
    /// The name and the default value of each option that has a default.
    pub(crate) defaults: Vec<(String, String)>,
}

impl Description {
    /// Returns `None` if the text is not XML, or lists no action.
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
        if actions.is_empty() {
            return None;
        }

        let default_action =
            defaults.iter().find(|(name, _)| name == "action").map(|(_, action)| lower(action));
        Some(Self { default_action, actions, defaults })
    }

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
        assert_eq!(description.default_action.as_deref(), Some("reboot"));
        assert_eq!(description.defaults, [("action".to_owned(), "reboot".to_owned())]);
        assert!(description.has("status") && !description.has("monitor"));
    }

    #[test]
    fn a_text_without_actions_is_not_metadata() {
        for text in ["", "usage: fence_x", "<a/>", "<actions></actions>"] {
            assert_eq!(Description::read(text), None, "{text}");
        }
    }
}
