package state

import (
	"strings"

	"berth/internal/words"
	"berth/model"
)

// A credential (an API key, SSH key or join token) is restricted by its expiry and by the client addresses that can use
// it. Nobody can create a credential with looser restrictions than their own, so a stolen key can't be traded for a
// better one.

// confine applies the caller's restrictions to a new credential. Every command that creates a credential must call it.
// what names the credential in messages, such as "the API key".
//
// If the credential would expire after the caller's, it gets the caller's expiry. With no AllowedIPs, it inherits the
// caller's. Both changes are reported in Result.Notice. Addresses outside the caller's AllowedIPs are an error.
func (t keyRules) confine(what string, r *model.Restrictions) error {
	caller := t.callerRestrictions()
	if caller.HasExpired(t.at) {
		return model.Errorf(model.CodeUnauthorized, "your session has expired").Advise("To log in again: `berth login`")
	}

	var limits []string
	if r.Outlasts(caller) {
		r.ExpiresAt = caller.ExpiresAt
		limits = append(limits, "until "+words.ExactTime(caller.ExpiresAt))
	}
	if len(r.AllowedIPs) == 0 && len(caller.AllowedIPs) > 0 {
		r.AllowedIPs = caller.AllowedIPs
		limits = append(limits, "from "+shortList(caller.AllowedIPs))
	}
	if len(limits) > 0 {
		t.result.Notice = what + " is only valid " + strings.Join(limits, " and ") +
			", matching the restrictions on " + t.callerCredential()
	}

	// Record which key and which people issued the credential, so that it can be revoked along with them.
	r.IssuedWith = caller.IssuedWith
	r.IssuedBy = t.peopleBehindCaller()
	return t.checkRestrictions(what, r)
}

// checkRestrictions rejects a credential that's valid for longer, or from more addresses, than the caller's own.
func (t keyRules) checkRestrictions(what string, r *model.Restrictions) error {
	caller := t.callerRestrictions()
	if r.Outlasts(caller) {
		return t.deniedError(what + " can't outlive " + t.callerCredential() +
			", which expires on " + words.Time(caller.ExpiresAt))
	}
	if !caller.Covers(r.AllowedIPs) {
		return t.deniedError(what + " can't allow more IP addresses than your API key, which is restricted to " +
			shortList(caller.AllowedIPs))
	}
	return nil
}

// callerRestrictions returns the restrictions on the caller's credential, with IssuedWith set to the caller's API key.
func (t keyRules) callerRestrictions() *model.Restrictions {
	if k := keys.Get(t, "id", t.env.Key); k != nil {
		return &model.Restrictions{ExpiresAt: k.ExpiresAt, AllowedIPs: k.AllowedIPs, IssuedWith: []string{k.ID}}
	}
	// The caller uses an SSO session instead of an API key. A session limits the expiry of new credentials, but not
	// their addresses.
	return &model.Restrictions{ExpiresAt: t.env.GrantsUntil.UTC()}
}

// callerCredential returns how messages refer to the caller's credential.
func (t keyRules) callerCredential() string {
	if t.env.Key != "" {
		return "your API key"
	}
	return "your SSO session (auth.key_days)"
}
