package access

// Names for the tests that use the whole API.
type SessionInfo = sessionInfo

var PageLabel = new(Gate).pageLabel
