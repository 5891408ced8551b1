package message

import (
	"slices"
	"testing"
)

func TestParts(t *testing.T) {
	for name, test := range map[string]struct{ got, want Text }{
		"no advice": {New("a: b; c").Prefix("node %d: ", 1), Text{Message: "node 1: a: b; c"}},
		"the first command": {
			New("a: b").Advise("Wait").Advise("Run `berth stop %s`", "nb").Advise("See `berth ps`").Prefix("x "),
			Text{"x a: b. Wait. Run berth stop nb. See berth ps", "x a: b", "Wait. Run berth stop nb. See berth ps", "berth stop nb"},
		},
		"arguments mark no command": {
			New("a").Advise("ask %s: `berth ps`", "`rm`"),
			Text{"a. ask `rm`: berth ps", "a", "ask `rm`: berth ps", "berth ps"},
		},
		"a placeholder only in the command": {
			New("NODE").AdviseFromTable("`berth get NODE`").Fill("NODE", "n1"),
			Text{"NODE. berth get n1", "NODE", "berth get n1", "berth get n1"},
		},
		"split":              {Split("a. b. c", "c"), Text{"a. b. c", "a. b", "c", ""}},
		"outdated advice":    {Split("a. b", "c"), Text{Message: "a. b"}},
		"no command to fill": {New("NODE").Fill("NODE", "n1"), Text{Message: "NODE"}},
	} {
		if test.got != test.want {
			t.Errorf("%s: got %q, want %q", name, test.got, test.want)
		}
	}
}

func TestCommandEndsItsLine(t *testing.T) {
	text := New("broken").Advise("Wait. To reset it: `berth reset %s`", "a.b").Advise("Or: `berth clear`")
	want := []string{"broken", "Wait. To reset it: berth reset a.b", "Or: berth clear"}
	if got := text.Lines(); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := text.UpToCommand().Lines(); !slices.Equal(got, want[:2]) {
		t.Errorf("got %q, want %q", got, want[:2])
	}
}
