// Package remoteapi tests the API through its clients: over the control socket, over TLS from other hosts, and through
// workers.
package remoteapi
