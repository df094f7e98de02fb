//! Examples of edits to a `cluster.conf`, with the exact text or error that they produce, and
//! examples of the differences between two files.
#![expect(clippy::unwrap_used, reason = "a file that cannot be read is a failed test")]

use cman_edit::{
    EditError, EditableFile, Edited, FenceUse, NewNode, add_fence_device, add_node, add_node_ids,
    differences, remove_node,
};

/// A cluster of the nodes n1 and n2 in the mode `two_node`, with a comment after n1 and an empty
/// `<fencedevices/>`.
const PAIR: &str = include_str!("pair.conf");

fn file(text: &str) -> EditableFile {
    EditableFile::read("cluster.conf", text.as_bytes()).unwrap()
}

fn text(edited: Result<Edited, EditError>) -> String {
    String::from_utf8(edited.unwrap().bytes).unwrap()
}

#[test]
fn new_elements_are_indented_like_the_existing_ones() {
    let options = ["ipaddr=10.0.0.9".to_owned(), "passwd=a<b".to_owned()];
    let with_device = text(add_fence_device(&file(PAIR), "apc", "fence_apc", &options));
    let options = ["port=3".to_owned()];
    let fence = Some(FenceUse { device: "apc", options: &options });
    let node = NewNode { name: "n3", fence, ..NewNode::default() };
    let edited = add_node(&file(&with_device), &node).unwrap();

    // Each of the two edits has raised the version.
    assert_eq!(edited.config_version, 3);
    assert_eq!(edited.nodes[0].id, 3);
    assert_eq!(edited.notes.len(), 1, "the removal of `two_node` is noted");
    let expected = "\
<?xml version=\"1.0\"?>
<cluster name=\"lab\" config_version=\"3\">
  <cman/>
  <clusternodes>
    <clusternode name=\"n1\" nodeid=\"1\"/>  <!-- rack 1 -->
    <clusternode name=\"n2\" nodeid=\"2\"/>
    <clusternode name=\"n3\" nodeid=\"3\">
      <fence>
        <method name=\"single\">
          <device name=\"apc\" port=\"3\"/>
        </method>
      </fence>
    </clusternode>
  </clusternodes>
  <fencedevices>
    <fencedevice name=\"apc\" agent=\"fence_apc\" ipaddr=\"10.0.0.9\" passwd=\"a&lt;b\"/>
  </fencedevices>
  <fence_daemon automatic=\"1\" post_join_delay=\"180\"/>
</cluster>
";
    assert_eq!(String::from_utf8(edited.bytes).unwrap(), expected);
}

#[test]
fn a_comment_on_the_line_of_a_removed_node_stays() {
    let removed = text(remove_node(&file(PAIR), "n1"));
    assert!(
        removed.contains("  <clusternodes>\n    <!-- rack 1 -->\n    <clusternode name=\"n2\"")
    );
}

#[test]
fn expected_votes_follow_the_nodes() {
    let two_nodes = "<cluster name=\"a\" config_version=\"1\"><cman expected_votes=\"2\"/>\
                     <clusternodes><clusternode name=\"n1\" nodeid=\"1\"/>\
                     <clusternode name=\"n2\" nodeid=\"2\"/></clusternodes></cluster>";

    let more = text(add_node(
        &file(two_nodes),
        &NewNode { name: "n3", votes: Some(3), ..NewNode::default() },
    ));
    // The 2 expected votes rise by the 3 of n3, or fall by the 1 of n2.
    assert!(more.contains("expected_votes=\"5\""), "{more}");
    assert!(text(remove_node(&file(two_nodes), "n2")).contains("expected_votes=\"1\""));
}

#[test]
fn nodes_without_ids_get_free_ids_in_the_layout_of_the_file() {
    let old = "<cluster name=\"a\" config_version=\"4\">\n<clusternodes>\n<clusternode name=\"n1\" \
               votes=\"1\"/>\n<clusternode name=\"n2\" nodeid=\"1\"/>\n<clusternode\n  name=\"n3\"\
               />\n</clusternodes>\n</cluster>";

    let address = "239.192.1.1".parse().ok();
    let edited = add_node_ids(&file(old), 1, address).unwrap();
    let ids: Vec<u32> = edited.nodes.iter().map(|node| node.id).collect();
    assert_eq!(ids, [2, 3]);

    let new = String::from_utf8(edited.bytes).unwrap();
    for piece in [
        "name=\"n1\" votes=\"1\" nodeid=\"2\"/>",
        "<clusternode\n  name=\"n3\"\n  nodeid=\"3\"/>",
        "</clusternodes>\n<cman>\n<multicast addr=\"239.192.1.1\"/>\n</cman>\n</cluster>",
    ] {
        assert!(new.contains(piece), "{piece}: {new}");
    }
}

#[test]
fn impossible_edits_say_what_to_do() {
    let add = |name, id| {
        let node = NewNode { name, id, ..NewNode::default() };
        add_node(&file(PAIR), &node).unwrap_err().to_string()
    };
    assert_eq!(add("N1", None), "node N1 already exists in cluster.conf; choose another name");
    assert!(add("n3", Some(2)).starts_with("node id 2 is already in use by n2"));

    let unknown = remove_node(&file(PAIR), "n9").unwrap_err().to_string();
    assert_eq!(unknown, "node n9 does not exist in cluster.conf; there are n1, n2");

    // An option has no value, no name, an invalid name, or the name of another attribute.
    for option in ["port", "=3", "a b=c", "name=x"] {
        let error = add_fence_device(&file(PAIR), "x", "y", &[option.to_owned()]).unwrap_err();
        assert!(error.to_string().starts_with(&format!("option \"{option}\" has ")), "{error}");
    }

    let no_number = PAIR.replace("config_version=\"1\"", "config_version=\"one\"");
    let error = remove_node(&file(&no_number), "n1").unwrap_err().to_string();
    assert!(error.contains("cluster.conf:2:37: error[CM0201]"), "{error}");
}

#[test]
fn differences_ignore_comments_quotes_and_the_order_of_attributes() {
    let other = PAIR
        .replace("  <!-- rack 1 -->", "")
        .replace("name=\"n1\" nodeid=\"1\"", "nodeid='1' name='n1'");
    assert_eq!(differences(&file(PAIR), &file(&other)).unwrap(), []);

    let other = other.replace("nodeid=\"2\"", "nodeid=\"4\"").replace("  <fencedevices/>\n", "");
    let found = differences(&file(PAIR), &file(&other)).unwrap();
    let found: Vec<_> = found
        .iter()
        .map(|difference| {
            (difference.path.as_str(), difference.old.as_deref(), difference.new.as_deref())
        })
        .collect();
    assert_eq!(
        found,
        [
            ("/cluster/clusternodes/clusternode[@name=\"n2\"]/@nodeid", Some("2"), Some("4")),
            ("/cluster/fencedevices", Some(""), None),
        ]
    );
}

fn with_methods(methods: &[&str], password: &str) -> EditableFile {
    let methods: String = methods.iter().map(|name| format!("<method name=\"{name}\"/>")).collect();
    file(&format!(
        "<cluster><fence>{methods}</fence><fencedevice passwd=\"{password}\"/></cluster>"
    ))
}

#[test]
fn the_order_of_fence_methods_is_a_difference() {
    let old = with_methods(&["a", "bc"], "same");
    let new = with_methods(&["bc", "a"], "same");
    assert_eq!(differences(&old, &new).unwrap().len(), 2);
}

#[test]
fn a_difference_hides_secrets() {
    let found = differences(&with_methods(&["a"], "old"), &with_methods(&["bc"], "new")).unwrap();
    let secret = found.iter().find(|difference| difference.path.ends_with("@passwd")).unwrap();
    assert_eq!((secret.old.as_deref(), secret.new.as_deref()), (Some("***"), Some("***")));
}

#[test]
fn a_difference_does_not_grow_with_the_names_and_levels_above_it() {
    // With `<cluster>`, `<rm>` and the leaves, this reaches the limit of 100 levels.
    const LEVELS: usize = 97;
    const LEAVES: usize = 20_000;
    let open = "<a>".repeat(LEVELS);
    let close = "</a>".repeat(LEVELS);
    let leaves = "<b/>".repeat(LEAVES);
    let name = "ä".repeat(500_000);
    let large = format!("<cluster><rm name=\"&#10;{name}\">{open}{leaves}{close}</rm></cluster>");
    assert_eq!(differences(&file(&large), &file(&large)).unwrap(), []);

    let found = differences(&file("<cluster/>"), &file(&large)).unwrap();
    // The differences are the name of `<rm>`, and each element below it.
    assert_eq!(found.len(), 1 + LEVELS + LEAVES);
    assert!(
        found
            .iter()
            .all(|difference| difference.path.len() < 500 && !difference.path.contains('\n'))
    );
    let last = &found.last().unwrap().path;
    assert!(last.starts_with("/cluster/rm[") && last.ends_with("/a/b[20000]"), "{last}");

    let deeper = large.replace(&leaves, "<b><c/></b>");
    let error = differences(&file("<cluster/>"), &file(&deeper)).unwrap_err().to_string();
    assert!(error.contains("more than 100 levels"), "{error}");
}

#[test]
fn a_new_machine_inherits_everything_but_the_id() {
    let cluster = |version: u32, name: &str, id: u32| {
        format!(
            r#"<cluster name="a" config_version="{version}">
  <cman auto_tie_breaker="1" auto_tie_breaker_node="{id} 11"/>
  <clusternodes highest_nodeid="12">
    <clusternode name="{name}" nodeid="{id}" votes="2">
      <fence><method name="1"><device name="pdu" port="1"/></method></fence>
    </clusternode>
    <clusternode name="n2" nodeid="11"/>
  </clusternodes>
  <services><service name="web" unit="nginx" nodes="{name},n2"/></services>
</cluster>"#
        )
    };
    let replace = |old, new| {
        cman_edit::replace_node(
            &file(&cluster(1, "n1", 1)),
            old,
            new,
            cman_edit::NewAddress::Inherited,
        )
    };

    // The new id is 13, because ids up to 12 have been used.
    assert_eq!(text(replace("n1", "n1")), cluster(2, "n1", 13));
    assert_eq!(text(replace("N1", "n5")), cluster(2, "n5", 13));
    assert!(matches!(replace("n1", "N2"), Err(EditError::Exists { .. })));
    assert!(matches!(replace("n3", "n3"), Err(EditError::Unknown { .. })));
}
