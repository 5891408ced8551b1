package access

import (
	"slices"
	"strings"

	"berth/state"
)

// Each instance's web app is served on a subdomain of the operator's domain, under a name that the instance's owner
// chooses. This file decides which names are reserved because they could be used for phishing or impersonation.

// signInWords make a hostname look like the operator's sign-in page, even as part of a longer name such as gpu-auth2.
var signInWords = strings.Fields(`account accounts auth authentication berth idp logout mfa oauth oidc openid passwd
	saml signon signup sso`)

// signInAffixes are like signInWords, but also match at the beginning or end of a longer word, as in gpulogin.
var signInAffixes = strings.Fields(`login logon password signin`)

// serviceNames are hostnames that people and software assume belong to the operator. For example, browsers get their
// proxy settings from wpad, and mail software gets its servers from autoconfig, autodiscover and mta-sts.
var serviceNames = strings.Fields(`admin api autoconfig autodiscover console dashboard dns ftp gateway help helpdesk id
	identity imap isatap ldap localhost mail mta-sts ns pop portal proxy registry root secure security smtp ssh status
	support ui vpn webmail wpad www`)

// isReservedLabel reports whether the first label of a hostname is off limits to instances' web apps, because visitors
// would trust the app as if berth or the operator ran it. A label that uses an instance's ID is never reserved, so
// every web app has a URL.
func (g *Gate) isReservedLabel(v state.View, n webAppName) bool {
	usesInstanceID := n.workspace == "" && v.Instance(n.instance) != nil
	if usesInstanceID {
		return false
	}

	// Browsers display Punycode labels in other alphabets, whose letters can imitate any name.
	label := n.label
	if strings.HasPrefix(label, "xn--") {
		return true
	}

	if slices.Contains(serviceNames, trimNumber(label)) || hasSignInWord(label) {
		return true
	}

	// Don't let a web app pose as the identity provider or a node.
	if isFirstLabel(label, g.config.ProviderHost) {
		return true
	}
	for node := range v.Nodes() {
		if isFirstLabel(label, node.Name) || isFirstLabel(label, node.Address) {
			return true
		}
	}
	return false
}

// hasSignInWord reports whether any word in label, or any two adjacent words as in sign-in, suggests a sign-in page.
func hasSignInWord(label string) bool {
	notLetter := func(c rune) bool { return c < 'a' || c > 'z' }
	previous := ""
	for word := range strings.FieldsFuncSeq(label, notLetter) {
		if isSignInWord(word) || isSignInWord(previous+word) {
			return true
		}
		previous = word
	}
	return false
}

func isSignInWord(word string) bool {
	if slices.Contains(signInWords, word) {
		return true
	}
	return slices.ContainsFunc(signInAffixes, func(affix string) bool {
		return strings.HasPrefix(word, affix) || strings.HasSuffix(word, affix)
	})
}

// trimNumber strips a trailing number from label, so that www2 and www-2 both become www.
func trimNumber(label string) string { return strings.TrimRight(label, "0123456789-") }

// isFirstLabel reports whether label is the first label of host, which may include a port.
func isFirstLabel(label, host string) bool {
	if end := strings.IndexAny(host, ".:"); end >= 0 {
		host = host[:end]
	}
	return strings.EqualFold(label, host)
}
