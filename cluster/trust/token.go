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

// Token is a join token, which lets a new node join the cluster. It includes the fingerprint of the cluster's CA, so
// that the node can verify the server before sending the secret. Formatting a Token never reveals the secret. Only the
// Text method does.
type Token struct {
	Role      string // the role that the node will have
	ID        string
	Secret    string // at least 128 random bits
	Authority string // the CA's fingerprint, from Authority.Hash
}

// NewToken creates a token for joining with the given role. authority is the result of Authority.Hash.
func NewToken(role, authority string) Token {
	// rand.Text returns 26 letters and digits, which hold 130 random bits.
	return Token{
		Role:      role,
		ID:        strings.ToLower(rand.Text()[:10]),
		Secret:    strings.ToLower(rand.Text()),
		Authority: authority,
	}
}

// Text returns the full token, including the secret, as it's shown to operators. It consists of letters, digits and
// hyphens, and ends with a checksum.
func (t Token) Text() string {
	text := strings.Join([]string{"berth", t.Role, t.ID, t.Secret, t.Authority}, "-")
	return text + "-" + checksum(text)
}

func checksum(text string) string { return fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(text))) }

func (t Token) String() string { return "berth-" + t.Role + "-" + t.ID + "-[redacted]" }

// Format hides the secret, whichever fmt verb is used.
func (t Token) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, t.String()) }

// MarshalText hides the secret from encoders (JSON, slog).
func (t Token) MarshalText() ([]byte, error) { return []byte(t.String()), nil }

// SecretHash returns the hash of the secret. The cluster stores only the hash.
func (t Token) SecretHash() string { return hash([]byte(t.Secret)) }

// These match a token's prefix, a token up to the end of its secret, and a complete token.
var (
	tokenPrefix  = regexp.MustCompile(`^berth-(` + Server + `|` + Worker + `)-`)
	tokenSecret  = regexp.MustCompile(`berth-[a-z]+-([a-z2-7]{10})-[a-z2-7]{26}`)
	tokenPattern = regexp.MustCompile(`^berth-([a-z]+)-([a-z2-7]{10})-([a-z2-7]{26})-([0-9a-f]{64})-([0-9a-f]{8})$`)
)

// tokenLength is the length of a complete token, which is the same for both roles. The numbers are the lengths of the
// ID, the secret, the CA's fingerprint and the checksum.
const tokenLength = len("berth-server-") + 10 + len("-") + 26 + len("-") + 64 + len("-") + 8

const copyHint = "Copy the full token printed by `berth admin cluster token create`"

// TokenID returns the ID of a join token that appears in text along with its secret. It returns "" for anything else,
// including a host name that looks similar, such as berth-server-1.
func TokenID(text string) string {
	if parts := tokenSecret.FindStringSubmatch(strings.ToLower(text)); parts != nil {
		return parts[1]
	}
	return ""
}

// ParseToken parses the output of Token.Text. It ignores whitespace, because a terminal may have wrapped the line.
// Errors never quote the text.
func ParseToken(text string) (Token, error) {
	text = strings.Join(strings.Fields(text), "")
	text = strings.ToLower(text)
	if text == "" {
		return Token{}, message.Errorf("join token is empty").Advise(copyHint)
	}
	if !tokenPrefix.MatchString(text) {
		return Token{}, message.Errorf("not a join token: must start with berth-%s- or berth-%s-", Server, Worker).
			Advise(copyHint)
	}

	parts := tokenPattern.FindStringSubmatch(text)
	if parts == nil && len(text) < tokenLength {
		return Token{}, message.Errorf("join token is truncated").Advise(copyHint)
	}
	if parts == nil {
		return Token{}, message.Errorf("join token has a typo").Advise(copyHint)
	}

	sum := parts[5]
	body := strings.TrimSuffix(text, "-"+sum)
	if checksum(body) != sum {
		return Token{}, message.Errorf("join token has a typo").Advise(copyHint)
	}
	return Token{Role: parts[1], ID: parts[2], Secret: parts[3], Authority: parts[4]}, nil
}
