package stream

import (
	"io"
	"net"
	"testing"
)

// BenchmarkCopy measures how fast a session carries bytes between two TCP connections, as a forwarded port
// does.
func BenchmarkCopy(b *testing.B) {
	for _, direction := range []string{"download", "upload"} {
		b.Run(direction, func(b *testing.B) {
			const size = 256 << 20
			b.SetBytes(size)
			for b.Loop() {
				client, server := sessions(b, Config{Receive: []Channel{Data}, Send: []Channel{Data}}, Config{Receive: []Channel{Data}, Send: []Channel{Data}})
				from, to := server, client
				if direction == "upload" {
					from, to = client, server
				}
				source, in := tcpPair(b)
				out, sink := tcpPair(b)
				go func() {
					_, _ = io.Copy(in, io.LimitReader(zeros{}, size))
					_ = in.Close()
				}()
				go func() {
					_, _ = io.Copy(from.Writer(Data), source)
					_ = from.Send(Ended, nil)
				}()
				go func() {
					_, _ = io.Copy(out, to.Reader(Data))
					_ = out.Close()
				}()
				if n, err := io.Copy(io.Discard, onlyReader{sink}); n != size || err != nil {
					b.Fatal(n, err)
				}
				client.Abort()
				server.Close()
				client.Close()
			}
		})
	}
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { return len(p), nil }

type onlyReader struct{ io.Reader }

func tcpPair(b *testing.B) (x, y net.Conn) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	defer listener.Close()
	accepted := make(chan net.Conn, 1)
	go func() {
		conn, err := listener.Accept()
		if err != nil {
			b.Error(err)
		}
		accepted <- conn
	}()
	x, err = net.Dial("tcp", listener.Addr().String())
	if err != nil {
		b.Fatal(err)
	}
	y = <-accepted
	b.Cleanup(func() { x.Close(); y.Close() })
	return x, y
}
