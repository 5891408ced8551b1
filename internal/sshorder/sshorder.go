// Package sshorder keeps an SSH peer's global requests ahead of the channels that it opens after them.
//
// OpenSSH's client doesn't wait for the reply to a request. With "ssh -R PORT:... HOST COMMAND", it relies on the
// server to listen on the port before it starts the command. Package ssh delivers requests and channels separately,
// which loses that order.
package sshorder

import "golang.org/x/crypto/ssh"

// Serve passes a connection's requests and new channels to the handlers, one at a time, until the connection ends.
// By the time onChannel is called, onRequest has returned for every request that arrived before that channel.
func Serve(
	channels <-chan ssh.NewChannel, requests <-chan *ssh.Request,
	onChannel func(ssh.NewChannel), onRequest func(*ssh.Request),
) {
	for {
		select {
		case request, ok := <-requests:
			if !ok {
				requests = nil
				continue
			}
			onRequest(request)
		case offer, ok := <-channels:
			if !ok {
				return
			}

			// Any request that arrived before this channel is already queued.
			for range len(requests) {
				onRequest(<-requests)
			}
			onChannel(offer)
		}
	}
}
