package access

// Names for the tests that use the whole API.
type SessionInfo = sessionInfo

var WebAppLabel = new(Gate).webAppLabel
