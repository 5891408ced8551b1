// Command sockets runs in a container, tries each special file named in its arguments, and prints the ones that work.
// The extension gives the file type: .stream, .packet, .datagram or .fifo.
//
// An argument of the form +NAME creates the file. If the last argument is "wait", the sockets stay open forever.
package main

import (
	"os"
	"path"
	"strings"
	"syscall"
	"time"
)

var socketTypes = map[string]int{".stream": syscall.SOCK_STREAM, ".packet": syscall.SOCK_SEQPACKET, ".datagram": syscall.SOCK_DGRAM}

func main() {
	for _, argument := range os.Args[1:] {
		name, isNew := strings.CutPrefix(argument, "+")
		kind, isSocket := socketTypes[path.Ext(name)]
		address := &syscall.SockaddrUnix{Name: name}
		report := func(use string, err error) {
			if err == nil {
				os.Stdout.WriteString(use + " " + path.Base(name) + "\n")
			}
		}
		switch {
		case name == "wait":
			time.Sleep(time.Hour)
		case isNew && isSocket:
			socket, _ := syscall.Socket(syscall.AF_UNIX, kind, 0)
			_ = syscall.Bind(socket, address)
			_ = syscall.Listen(socket, 16)
		case isNew:
			_ = syscall.Mkfifo(name, 0o600)
		case isSocket:
			socket, _ := syscall.Socket(syscall.AF_UNIX, kind, 0)
			report("connect", syscall.Connect(socket, address))
			if kind == syscall.SOCK_DGRAM {
				socket, _ = syscall.Socket(syscall.AF_UNIX, kind, 0)
				report("send", syscall.Sendto(socket, []byte("x"), 0, address))
			}
		default:
			_, err := syscall.Open(name, syscall.O_RDONLY|syscall.O_NONBLOCK, 0)
			report("read", err)
			_, err = syscall.Open(name, syscall.O_RDWR, 0)
			report("write", err)
		}
	}
}
