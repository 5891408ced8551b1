package sshorder

import (
	"testing"

	"golang.org/x/crypto/ssh"
)

func TestRequestsComeBeforeLaterChannels(t *testing.T) {
	const sent = 16
	channels, requests := make(chan ssh.NewChannel, 1), make(chan *ssh.Request, sent)
	for range sent {
		requests <- &ssh.Request{}
	}
	channels <- nil
	close(requests)
	close(channels)
	handled, handledAtChannel := 0, 0
	Serve(channels, requests, func(ssh.NewChannel) { handledAtChannel = handled }, func(*ssh.Request) { handled++ })
	if handledAtChannel != sent {
		t.Errorf("the channel was served after %d of %d requests", handledAtChannel, sent)
	}
}
