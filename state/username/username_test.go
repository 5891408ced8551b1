package username

import (
	"crypto/sha256"
	"fmt"
	"testing"
)

func TestFold(t *testing.T) {
	for _, c := range []struct {
		a, b string
		same bool
	}{
		{"bob", "Bob", true},
		{"bob", "bob ", true},
		{"bob", "\u00a0bob\t", true},
		{"bob", "b\u200bob", true},
		{"bob", "ｂｏｂ", true},
		{"bob smith", "Bob  Smith", true},
		{"j\u00fcrgen", "JU\u0308RGEN", true},
		{"ольга", "Ольга", true},
		{"j\u00fcrgen", "jurgen", false},
		{"bob smith", "bobsmith", false},
		{"bob", "bob2", false},
		{"\ua7dc", "\u019b", false}, // a case pair since Unicode 16
	} {
		if same := Fold(c.a) == Fold(c.b); same != c.same {
			t.Errorf("%+q and %+q: same is %t, want %t", c.a, c.b, same, c.same)
		}
	}
}

// If this fails after an upgrade of Go or x/text, old log entries could be applied differently. Change the code so that
// it gives the old results, and not the checksum.
func TestFoldNeverChanges(t *testing.T) {
	const want = "f89fb7a6e3559ae35eca9e3d9db8647bac292bb49abedb824294366862d7bd74"
	const endOfLettersWithCase = 0x20000

	var all []rune
	for c := range rune(endOfLettersWithCase) {
		all = append(all, c, '|')
	}
	if got := fmt.Sprintf("%x", sha256.Sum256([]byte(Fold(string(all))))); got != want {
		t.Errorf("the checksum of all folded characters is %s, want %s", got, want)
	}
}
