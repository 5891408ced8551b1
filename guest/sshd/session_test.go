package sshd

import (
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"berth/guest/pty"
)

func TestRequestsOfASession(t *testing.T) {
	type text struct{ Text string }
	type variable struct{ Name, Value string }
	for i, test := range []struct {
		session *session
		kind    string
		payload any
		want    bool
	}{
		{&session{env: make([]string, maxEnvCount-1)}, "env", variable{"A", strings.Repeat("x", maxEnvValue)}, true},
		{&session{env: make([]string, maxEnvCount)}, "env", variable{"A", ""}, false},
		{&session{}, "env", variable{"A", strings.Repeat("x", maxEnvValue+1)}, false},
		{&session{}, "env", text{"A"}, false},
		{&session{}, "pty-req", text{"xterm"}, false},
		{&session{}, "window-change", pty.WindowSize{}, true},
		{&session{}, "window-change", text{}, false},
		{&session{}, "signal", text{"TERM"}, false},
		{&session{}, "exec", text{}, false},
		{&session{started: true}, "exec", text{"true"}, false},
		{&session{}, "subsystem", text{"sftp"}, true},
		{&session{}, "subsystem", text{"other"}, false},
		{&session{started: true}, "subsystem", text{"sftp"}, false},
	} {
		if got := test.session.handle(t.Context(), &ssh.Request{Type: test.kind, Payload: ssh.Marshal(test.payload)}); got != test.want {
			t.Errorf("request %d (%s): accepted: %t", i, test.kind, got)
		}
	}
}
