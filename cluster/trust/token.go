package trust

import (
	"crypto/rand"
	"fmt"
	"hash/crc32"
	"io"
	"regexp"
	"strings"

	"berth/internal/message"
)

// Token is a join token. It also names the authority of the cluster: the joining host checks
// the server's authority before it sends the secret. Formatting a Token never shows the secret;
// only Text does.
type Token struct {
	Role      string // of the host after joining
	ID        string
	Secret    string // 128 bits
	Authority string // Authority.Hash
}

// NewToken creates a token for a role and the Hash of an authority.
func NewToken(role, authority string) Token {
	// rand.Text has 130 random bits in 26 letters and digits.
	return Token{
		Role:      role,
		ID:        strings.ToLower(rand.Text()[:10]),
		Secret:    strings.ToLower(rand.Text()),
		Authority: authority,
	}
}

// Text returns the token in the form for operators: letters, digits and hyphens, with a
// checksum at the end.
func (t Token) Text() string {
	text := strings.Join([]string{"berth", t.Role, t.ID, t.Secret, t.Authority}, "-")
	return text + "-" + checksum(text)
}

func checksum(text string) string { return fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(text))) }

func (t Token) String() string { return "berth-" + t.Role + "-" + t.ID + "-[redacted]" }

// Format hides the secret for every verb of fmt.
func (t Token) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, t.String()) }

// MarshalText hides the secret from encoders (JSON, slog).
func (t Token) MarshalText() ([]byte, error) { return []byte(t.String()), nil }

// SecretHash returns the hash of the secret. The cluster stores only the hash.
func (t Token) SecretHash() string { return hash([]byte(t.Secret)) }

// Patterns for the text of a token.
var (
	tokenPrefix  = regexp.MustCompile(`^berth-(` + Server + `|` + Worker + `)-`)
	tokenSecret  = regexp.MustCompile(`berth-[a-z]+-([a-z2-7]{10})-[a-z2-7]{26}`)
	tokenPattern = regexp.MustCompile(`^berth-([a-z]+)-([a-z2-7]{10})-([a-z2-7]{26})-([0-9a-f]{64})-([0-9a-f]{8})$`)
)

// tokenLength is the length of a token's text, the same for both roles.
const tokenLength = len("berth-server-") + 10 + len("-") + 26 + len("-") + 64 + len("-") + 8

const copyHint = "Copy the full token printed by `berth admin cluster token create`"

// TokenID returns the id of the join token in a text that has the secret of the token; "" for any other text, also
// for the name of a host such as berth-server-1.
func TokenID(text string) string {
	if parts := tokenSecret.FindStringSubmatch(strings.ToLower(text)); parts != nil {
		return parts[1]
	}
	return ""
}

// ParseToken reads the text of a token. It ignores white space, because a terminal may have
// wrapped the line. Errors never contain the text.
func ParseToken(text string) (Token, error) {
	text = strings.ToLower(strings.Join(strings.Fields(text), ""))
	parts := tokenPattern.FindStringSubmatch(text)
	switch {
	case text == "":
		return Token{}, message.Errorf("join token is empty").Advise(copyHint)
	case !tokenPrefix.MatchString(text):
		return Token{}, message.Errorf("not a join token: must start with berth-%s- or berth-%s-", Server, Worker).Advise(copyHint)
	case parts == nil && len(text) < tokenLength:
		return Token{}, message.Errorf("join token is truncated").Advise(copyHint)
	case parts == nil || checksum(strings.TrimSuffix(text, "-"+parts[5])) != parts[5]:
		return Token{}, message.Errorf("join token has a typo").Advise(copyHint)
	}
	return Token{Role: parts[1], ID: parts[2], Secret: parts[3], Authority: parts[4]}, nil
}
