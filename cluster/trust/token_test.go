package trust

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"testing"
)

var someToken = NewToken(Server, strings.Repeat("0123456789abcdef", 4))

func TestTokenRoundTrip(t *testing.T) {
	for _, role := range []string{Server, Worker} {
		token := NewToken(role, someToken.Authority)
		text := token.Text()
		if len(text) != tokenLength || strings.Trim(text, "abcdefghijklmnopqrstuvwxyz0123456789-") != "" {
			t.Errorf("%q isn't a plain word of %d characters", text, tokenLength)
		}
		for name, form := range map[string]string{
			"as it is": text, "in capitals": strings.ToUpper(text), "with a line end": text + "\r\n",
			"broken by a terminal": text[:80] + "\n  " + text[80:],
		} {
			if got, err := ParseToken(form); err != nil || got != token {
				t.Errorf("%s: %v, %v", name, got, err)
			}
		}
		if token.SecretHash() == someToken.SecretHash() || strings.Contains(token.SecretHash(), token.Secret) {
			t.Error("two tokens have one secret, or its hash shows it")
		}
	}
}

func TestTokenErrors(t *testing.T) {
	text := someToken.Text()
	changed := []byte(text)
	changed[30] ^= 1 // another letter or digit, or an invalid character
	cases := []struct{ name, text, want string }{
		{"nothing", " \n", "empty"},
		{"another program's", "K10c1e7ff64b0b9::server:1f2e3d", "not a join token"},
		{"its beginning missing", text[8:], "not a join token"},
		{"another role", strings.Replace(text, "server", "admin", 1), "not a join token"},
		{"one character short", text[:len(text)-1], "truncated"},
		{"half", text[:60], "truncated"},
		{"one wrong character", string(changed), "typo"},
		{"the role changed", strings.Replace(text, "server", "worker", 1), "typo"},
		{"twice", text + text, "typo"},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			got, err := ParseToken(c.text)
			if err == nil || !strings.Contains(err.Error(), c.want) || got != (Token{}) {
				t.Fatalf("ParseToken gives %v, %v; want %q", got, err, c.want)
			}
			if strings.Contains(err.Error(), someToken.Secret[:8]) || !strings.Contains(err.Error(), "berth admin cluster token create") {
				t.Errorf("%q shows the secret, or doesn't say what to do", err)
			}
		})
	}
}

func TestTokenNeverPrints(t *testing.T) {
	var out bytes.Buffer
	for name, v := range map[string]any{
		"alone": someToken, "pointer": &someToken, "slice": []Token{someToken}, "inside": struct{ Token Token }{someToken},
	} {
		for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%q", "%x", "%X", "%d"} {
			fmt.Fprintf(&out, verb+"\n", v)
		}
		fmt.Fprintln(&out, v)
		text, err := json.Marshal(v)
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
		out.Write(text)
		slog.New(slog.NewTextHandler(&out, nil)).Info("text", "token", v)
		slog.New(slog.NewJSONHandler(&out, nil)).Info("json", "token", v)
	}
	for _, leak := range []string{someToken.Secret, fmt.Sprintf("%x", someToken.Secret), fmt.Sprintf("%X", someToken.Secret)} {
		if strings.Contains(out.String(), leak) {
			t.Errorf("%q comes out of\n%s", leak, out.String())
		}
	}
	if !strings.Contains(out.String(), someToken.ID) {
		t.Error("the id can't be seen, by which one finds the token")
	}
}
