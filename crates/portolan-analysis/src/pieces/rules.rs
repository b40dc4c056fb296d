//! The two sets of rules by which pieces wait for each other.

/// The rules that differ between a change that no client has seen and a change that a client has NACKed in part.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rules {
    /// A filter chain is a piece of its own. Otherwise a listener only waits as a whole.
    pub(super) divides_listeners: bool,
    /// A placeholder gets the names of a left-out member. Otherwise a placeholder in a snapshot is a member like any other.
    pub(super) adds_placeholders: bool,
    /// A waiting member holds the pieces above and below it. Otherwise it holds at most the other fields of its resource.
    pub(super) members_hold_their_path: bool,
    /// An unchanged member that keeps requests which the new version takes from it holds other pieces, as a changed one does.
    pub(super) pins_unchanged_members: bool,
    /// A kept cluster holds its load assignment.
    pub(super) clusters_hold_endpoints: bool,
    /// A wait spreads to the pieces of listeners that exchange connections. Otherwise only a listener holds such a listener.
    pub(super) holds_pieces_of_partners: bool,
    /// The path of a request continues through a cluster into an internal listener.
    pub(super) follows_internal_listeners: bool,
    /// A reference also leads to the resources that it selects only in the other snapshot.
    pub(super) follows_references_in_both_versions: bool,
    /// A kept piece brings back each removed resource to which it refers. Otherwise only clusters and the deciding types return.
    pub(super) restores_all_types: bool,
    /// A left-out resource holds the pieces above it, as a kept one does.
    pub(super) left_out_resources_hold_above: bool,
    /// Each resource except a route configuration holds everything below its users. Otherwise only extension configurations,
    /// scopes and discovered filter chains do.
    pub(super) only_routes_wait_alone: bool,
    /// A left-out resource holds exactly the referrers with a hard reference. Otherwise it holds those that newly need it.
    pub(super) holds_by_hard_references: bool,
}

impl Rules {
    /// No client has seen the change, so each request must pass only old pieces or only new ones.
    pub(super) const BEFORE_SENDING: Self = Self {
        divides_listeners: true,
        adds_placeholders: true,
        members_hold_their_path: true,
        pins_unchanged_members: true,
        clusters_hold_endpoints: true,
        holds_pieces_of_partners: true,
        follows_internal_listeners: true,
        follows_references_in_both_versions: true,
        restores_all_types: true,
        left_out_resources_hold_above: false,
        only_routes_wait_alone: false,
        holds_by_hard_references: false,
    };

    /// A client has NACKed one type and applied the others. A mixture is allowed if a plain server causes it too.
    ///
    /// Stored fingerprints of quarantines depend on these values.
    pub(super) const AFTER_NACK: Self = Self {
        divides_listeners: false,
        // The search for the cause of a NACK also withholds valid pieces, whose names must keep working.
        adds_placeholders: false,
        // A plain server also combines a new listener with NACKed routes.
        members_hold_their_path: false,
        pins_unchanged_members: false,
        clusters_hold_endpoints: false,
        holds_pieces_of_partners: false,
        follows_internal_listeners: false,
        follows_references_in_both_versions: false,
        // Steering takes endpoints and secrets from the newest model.
        restores_all_types: false,
        left_out_resources_hold_above: true,
        only_routes_wait_alone: true,
        holds_by_hard_references: true,
    };
}
