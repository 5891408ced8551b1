package state

import (
	"slices"

	"berth/state/memdb"
)

// TopicSignOuts changes when a browser signs out.
const TopicSignOuts Topic = "sign_outs"

// maxSignOuts limits the sessions in a signOutList. A session expires after 12 hours, and nobody signs out anywhere
// near this often in that time.
const maxSignOuts = 64

// signOutList holds a user's most recently ended browser sessions, oldest first.
//
// Sessions that are restricted to a workspace have a separate list, because that workspace's admins can sign in as the
// user there. With a single list, an admin could sign out repeatedly until the user's other sessions fell off the list
// and became valid again.
type signOutList struct {
	User      string   `cbor:"1,keyasint"`
	Workspace string   `cbor:"2,keyasint,omitempty"`
	Sessions  []string `cbor:"3,keyasint"`
}

var signOuts = memdb.NewTable(TopicSignOuts, func(l *signOutList) []byte { return memdb.Key(l.User, l.Workspace) })

// SignOut ends a browser session. Deleting its cookie isn't enough, because each web app that the browser has opened
// has its own cookie on another origin.
type SignOut struct {
	User string `cbor:"1,keyasint"`

	// Workspace is the only workspace that the session can use, or empty if the session is unrestricted.
	Workspace string `cbor:"2,keyasint,omitempty"`

	Session string `cbor:"3,keyasint"`
}

func (c *SignOut) apply(t *entryTx) error {
	var kept []string
	if old := signOuts.Get(t, "id", c.User, c.Workspace); old != nil {
		// Drop the oldest sessions to make space for this one.
		kept = old.Sessions
		if excess := len(kept) + 1 - maxSignOuts; excess > 0 {
			kept = kept[excess:]
		}
	}

	signOuts.Put(t, &signOutList{
		User:      c.User,
		Workspace: c.Workspace,
		Sessions:  slices.Concat(kept, []string{c.Session}),
	})
	return nil
}

// HasSignedOut reports whether a user has signed out of a browser session.
func (v View) HasSignedOut(user, session string) bool {
	for l := range signOuts.Scan(v.txn, "id", user) {
		if slices.Contains(l.Sessions, session) {
			return true
		}
	}
	return false
}
