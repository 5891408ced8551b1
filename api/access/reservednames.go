package access

import (
	"slices"
	"strings"

	"berth/state"
)

// signInWords make a host name look like the operator's sign-in page, also as one word of a longer name such as gpu-auth2.
var signInWords = strings.Fields(`account accounts auth authentication berth idp logout mfa oauth oidc openid passwd saml signon signup sso`)

// signInAffixes are like signInWords, but also match at the beginning or end of a longer word, as in gpulogin.
var signInAffixes = strings.Fields(`login logon password signin`)

// serviceNames are host names that people and programs take for services of the operator. Browsers ask wpad for their
// proxy, and mail programs ask autoconfig, autodiscover and mta-sts for their servers.
var serviceNames = strings.Fields(`admin api autoconfig autodiscover console dashboard dns ftp gateway help helpdesk id identity imap
	isatap ldap localhost mail mta-sts ns pop portal proxy registry root secure security smtp ssh status support ui vpn webmail wpad www`)

// isReservedLabel reports whether the first label of a host name must not lead to the page of an instance (a web
// application that a user runs at NAME.DOMAIN), because visitors would trust the page as a service of berth or of the
// operator. A label with the id of an instance is never reserved, so each page has an address.
func (g *Gate) isReservedLabel(v state.View, n webAppName) bool {
	if n.workspace == "" && v.Instance(n.instance) != nil {
		return false
	}

	label := n.label
	if strings.HasPrefix(label, "xn--") { // browsers show such a label in other alphabets, whose letters may look like any name
		return true
	}
	if slices.Contains(serviceNames, withoutNumber(label)) || hasSignInWord(label) || isFirstLabel(label, g.config.ProviderHost) {
		return true
	}

	for node := range v.Nodes() {
		if isFirstLabel(label, node.Name) || isFirstLabel(label, node.Address) {
			return true
		}
	}
	return false
}

// hasSignInWord reports whether a word of a label, or two words together as in sign-in, look like a sign-in.
func hasSignInWord(label string) bool {
	previous := ""
	for word := range strings.FieldsFuncSeq(label, func(c rune) bool { return c < 'a' || c > 'z' }) {
		if isSignInWord(word) || isSignInWord(previous+word) {
			return true
		}
		previous = word
	}
	return false
}

func isSignInWord(word string) bool {
	return slices.Contains(signInWords, word) ||
		slices.ContainsFunc(signInAffixes, func(affix string) bool { return strings.HasPrefix(word, affix) || strings.HasSuffix(word, affix) })
}

// withoutNumber returns www for www2 and for www-2.
func withoutNumber(label string) string { return strings.TrimRight(label, "0123456789-") }

// isFirstLabel reports whether a host name, which may have a port, begins with a label.
func isFirstLabel(label, host string) bool {
	if end := strings.IndexAny(host, ".:"); end >= 0 {
		host = host[:end]
	}
	return strings.EqualFold(label, host)
}
