//! The codes of the problems that a `cluster.conf` can have, such as `CM0202`.
//!
//! Each code is explained in `cluster.conf(5)`, and has an example in `tests/fixtures`.

use core::fmt;

/// How bad a problem is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Severity {
    /// The file is used, and the author does not have to change anything.
    Note,
    /// The file is used, but part of it does not do what its author may think.
    Warning,
    /// The file is not used.
    Error,
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Note => "note",
            Self::Warning => "warning",
            Self::Error => "error",
        })
    }
}

/// Defines [`Code`] and its table, so that a code cannot exist without a severity and a title.
macro_rules! codes {
    ($($variant:ident $text:literal $severity:ident $title:literal,)+) => {
        /// The kind of a problem. The codes keep their meaning for ever: scripts may match
        /// them, and `cluster.conf(5)` explains each.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        #[non_exhaustive]
        pub enum Code {
            $(#[doc = $title] $variant,)+
        }

        impl Code {
            /// Every code, ascending.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)+];

            /// The code as printed, for example `CM0202`.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $text,)+ }
            }

            /// How bad a problem of this kind is.
            #[must_use]
            pub const fn severity(self) -> Severity {
                match self { $(Self::$variant => Severity::$severity,)+ }
            }
        }
    };
}

codes! {
    Empty "CM0001" Error "The file is empty.",
    TooLarge "CM0002" Error "The file is larger than a cluster.conf can be.",
    NotText "CM0003" Error "The file is not text, or not in the encoding that it declares.",
    Malformed "CM0004" Error "The file is not well-formed XML.",
    DtdRefused "CM0005" Error "The file has a document type declaration with entities.",
    WrongRoot "CM0006" Error "The outermost element is not `cluster`.",
    BlanksBeforeDeclaration "CM0007" Warning "Blanks stand before the XML declaration.",
    UnknownElement "CM0101" Warning "An element that cman does not know.",
    UnknownAttribute "CM0102" Warning "An attribute that cman does not know.",
    MissingElement "CM0103" Error "A compulsory element is missing.",
    MissingAttribute "CM0104" Error "A compulsory attribute is missing.",
    RepeatedElement "CM0105" Warning "An element that counts once is given again.",
    StrayText "CM0106" Warning "Text where only elements can be.",
    NotANumber "CM0201" Error "A value that should be a whole number.",
    OutOfRange "CM0202" Error "A number outside its range.",
    UnknownChoice "CM0203" Error "A value that is none of those allowed.",
    BadClusterName "CM0204" Error "A cluster name that cannot be used.",
    BadNodeName "CM0205" Error "A node name that cannot be used.",
    BadAddress "CM0206" Error "A value that should be an IP address.",
    NotMulticast "CM0207" Error "An address that cannot be used for multicast.",
    BadKeyfile "CM0208" Error "A key file that is not an absolute path.",
    UnusableNodeAddress "CM0209" Error "A node named by an address that others cannot reach.",
    ValueReplaced "CM0210" Warning "A value that is replaced by one that can be used.",
    UnusualClusterName "CM0211" Warning "A cluster name that some programs cannot use.",
    LevelUnknown "CM0212" Error "A feature level that this release does not support.",
    BadWitness "CM0220" Error "A setting of the witness that cannot be used.",
    RepeatedNodeId "CM0301" Error "Two nodes with one node id.",
    RepeatedNodeName "CM0302" Error "Two nodes with one name.",
    TooManyNodes "CM0303" Error "More nodes than a cluster can have.",
    TwoNodeMisused "CM0304" Error "`two_node` in a cluster it is not made for.",
    NoVotes "CM0305" Error "No node has a vote.",
    // CM0306 is retired, and must not be used again. CM0307 covers its case.
    ExpectedBelowSum "CM0307" Warning "Fewer expected votes than there are; the sum is used.",
    NeverQuorate "CM0308" Warning "More expected votes than the nodes can reach.",
    FamilyMismatch "CM0309" Error "A multicast address and node addresses of different families.",
    MulticastUnused "CM0310" Warning "A multicast address that `transport=\"udpu\"` does not use.",
    KeyfileUnused "CM0311" Warning "A key file that `encryption=\"off\"` does not use.",
    MulticastReserved "CM0312" Warning "A multicast address reserved for routing protocols.",
    WaitForAllOff "CM0313" Warning "`two_node` without `wait_for_all`.",
    TwoNodeDecides "CM0314" Warning "`two_node` together with other expected votes than 1.",
    TwoNodeAlone "CM0315" Warning "`two_node` with a single node.",
    OptionsExclude "CM0316" Error "Options for quorum that exclude each other.",
    TieBreakerUnknown "CM0317" Error "A tie-breaker that is not a node.",
    OptionUnused "CM0318" Warning "An option for quorum that has no effect without another one.",
    TwoNodeDisk "CM0319" Warning "`two_node` together with a quorum disk.",
    LinkNameShared "CM0320" Warning "A name on an additional link that is already in use.",
    LinkMissing "CM0321" Warning "A node without a link that other nodes have.",
    LinkContradicted "CM0322" Warning "A parameter of a link that another one contradicts.",
    NoEffect "CM0401" Warning "Something that older versions read and cman no longer does.",
    NotUsedYet "CM0402" Note "Something that is known, but that this version does nothing with.",
    WayReplaced "CM0403" Warning "A transport that is replaced by another one.",
    FenceDeviceUnknown "CM0501" Warning "A fence device that is not defined.",
    FenceMethodUseless "CM0502" Warning "A fence method that would not stop the node.",
    RepeatedFenceName "CM0503" Warning "Two fence devices or methods with one name.",
    FenceDeviceIncomplete "CM0504" Warning "A fence device that cannot be used.",
    NodeNotFenced "CM0505" Warning "A node without a fence method, while other nodes have one.",
    FenceOptionMisleads "CM0506" Warning "An option of a fence agent that may fence wrongly.",
    FencingUnfit "CM0507" Warning "A way of fencing that cannot protect this cluster.",
    BadService "CM0601" Error "A value of a service that cannot be used, or too many services.",
    ServiceConflict "CM0602" Error "A name, address or step of a service that is in use.",
    ServiceNodeUnusable "CM0603" Error "An entry in the nodes of a service that cannot be used.",
    ServiceUnfenced "CM0604" Error "A service that needs fencing, in a cluster that lacks it.",
    ServiceOptionUnused "CM0605" Warning "An attribute of a service that needs another one.",
    OwnUnit "CM0606" Warning "A service with a unit of cman itself.",
    BadMaintenance "CM0701" Error "A value of a maintenance that cannot be used.",
    BadAlert "CM0801" Error "An alert command that is empty or too long.",
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_unique_and_ascending() {
        assert!(Code::ALL.windows(2).all(|pair| pair[0].as_str() < pair[1].as_str()));
    }
}
