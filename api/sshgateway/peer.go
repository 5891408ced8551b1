package sshgateway

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"unicode"

	"golang.org/x/crypto/ssh"

	"berth/internal/sshorder"
	"berth/model"
)

// peer is an open SSH connection with the channels and requests that the other side opens.
type peer struct {
	ssh.Conn
	channels <-chan ssh.NewChannel
	requests <-chan *ssh.Request
}

func newPeer[C ssh.Conn](conn C, channels <-chan ssh.NewChannel, requests <-chan *ssh.Request, err error) (*peer, error) {
	if err != nil {
		return nil, err
	}
	return &peer{conn, channels, requests}, nil
}

// join passes all channels and requests on between a client and an instance, until one of the two connections
// ends. open is a semaphore that limits the open channels.
//
// Global requests from the instance are dropped: no feature needs them, and with OpenSSH's hostkeys-00 request, a
// program in the container could make the client trust another host key for the gateway.
func join(client, instance *peer, open chan struct{}) {
	var passing sync.WaitGroup
	defer passing.Wait()
	passing.Go(func() { client.passTo(instance, open, instance.relay) })
	passing.Go(func() { instance.passTo(client, open, func(request *ssh.Request) { _ = request.Reply(false, nil) }) })
}

// passTo forwards the channels that p opens to another peer, and gives p's requests to onRequest. When p's connection
// ends, it closes the other one, which also interrupts a request that's waiting for its reply.
func (p *peer) passTo(to *peer, open chan struct{}, onRequest func(*ssh.Request)) {
	var joined sync.WaitGroup
	defer joined.Wait()
	joined.Go(func() {
		_ = p.Wait()
		_ = to.Close()
	})
	sshorder.Serve(p.channels, p.requests, func(offer ssh.NewChannel) {
		select {
		case open <- struct{}{}:
			joined.Go(func() {
				defer func() { <-open }()
				joinChannels(offer, to)
			})
		default:
			_ = offer.Reject(ssh.ResourceShortage, fmt.Sprintf("SSH channel limit reached (%d)", cap(open)))
		}
	}, onRequest)
}

// relay sends another peer's global request to p, and passes the reply back.
func (p *peer) relay(request *ssh.Request) {
	ok, answer, err := p.SendRequest(request.Type, request.WantReply, request.Payload)
	_ = request.Reply(ok && err == nil, answer)
}

// joinChannels opens the offered channel at the other peer too, and connects both until they are closed.
func joinChannels(offer ssh.NewChannel, to *peer) {
	target, targetRequests, err := to.OpenChannel(offer.ChannelType(), offer.ExtraData())
	if err != nil {
		reason, message := ssh.ConnectionFailed, err.Error()
		if refused, ok := err.(*ssh.OpenChannelError); ok {
			reason, message = refused.Reason, refused.Message
		}
		_ = offer.Reject(reason, message)
		return
	}
	source, sourceRequests, err := offer.Accept()
	if err != nil {
		_ = target.Close()
		return
	}
	var passing sync.WaitGroup
	passing.Go(func() { passOn(source, sourceRequests, target) })
	passing.Go(func() { passOn(target, targetRequests, source) })
	passing.Wait()
}

// passOn copies everything from one channel to another until from is closed, and then closes to.
//
// All requests that came before the end of the data are passed on before the end of the data. OpenSSH's client
// closes a session as soon as the data of both sides have ended, and would miss an exit status that comes later.
func passOn(from ssh.Channel, requests <-chan *ssh.Request, to ssh.Channel) {
	copied := make(chan struct{})
	go func() {
		defer close(copied)
		var outputs sync.WaitGroup
		defer outputs.Wait()
		outputs.Go(func() { _, _ = io.Copy(to, from) })
		outputs.Go(func() { _, _ = io.Copy(to.Stderr(), from.Stderr()) })
	}()
	defer func() { _ = to.Close() }()
	for {
		select {
		case request, ok := <-requests:
			if !ok {
				<-copied
				return
			}
			passOnRequest(request, to)
		case <-copied:
			for len(requests) > 0 {
				passOnRequest(<-requests, to)
			}
			_ = to.CloseWrite()
			for request := range requests {
				passOnRequest(request, to)
			}
			return
		}
	}
}

func passOnRequest(request *ssh.Request, to ssh.Channel) {
	ok, err := to.SendRequest(request.Type, request.WantReply, request.Payload)
	if request.WantReply {
		_ = request.Reply(ok && err == nil, nil)
	}
}

// refuse tells the client in its first session why there is no connection to the instance.
func (p *peer) refuse(why error) {
	go ssh.DiscardRequests(p.requests)
	isExplained := false
	for offer := range p.channels {
		if isExplained || offer.ChannelType() != "session" {
			_ = offer.Reject(ssh.ConnectionFailed, printable(why))
			continue
		}
		isExplained = true
		if session, requests, err := offer.Accept(); err == nil {
			go explain(session, requests, why)
		}
	}
}

// explain ends a session as soon as the client starts a command. ssh prints the message and exits with 255, as
// after other failed connections.
func explain(session ssh.Channel, requests <-chan *ssh.Request, why error) {
	for request := range requests {
		isStart := request.Type == "shell" || request.Type == "exec" || request.Type == "subsystem"
		if request.WantReply {
			_ = request.Reply(isStart || request.Type == "pty-req", nil)
		}
		if isStart {
			_, _ = fmt.Fprintf(session.Stderr(), "berth: %s\r\n", printable(why))
			_, _ = session.SendRequest("exit-status", false, ssh.Marshal(struct{ Status uint32 }{255}))
			_ = session.Close()
		}
	}
}

// printable returns the message of an error without characters that control a terminal: the message can contain
// the output of programs in a container.
func printable(err error) string {
	text := err.Error()
	if refusal, ok := errors.AsType[*model.Error](err); ok {
		text = refusal.Message
	}
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, text)
}
