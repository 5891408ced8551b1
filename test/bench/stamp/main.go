// Command stamp runs in benchmark containers. It prints its start time in Unix nanoseconds, streams zeros to every
// connection on port 8888, and exits on a signal.
package main

import (
	"fmt"
	"net"
	"os"
	"os/signal"
	"syscall"
	"time"
)

func main() {
	fmt.Println(time.Now().UnixNano())
	go serve()
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	<-stop
}

func serve() {
	listener, err := net.Listen("tcp", ":8888")
	for err == nil {
		var conn net.Conn
		if conn, err = listener.Accept(); err == nil {
			go send(conn)
		}
	}
	fmt.Fprintln(os.Stderr, err)
}

func send(conn net.Conn) {
	zeros := make([]byte, 256<<10)
	for {
		if _, err := conn.Write(zeros); err != nil {
			_ = conn.Close()
			return
		}
	}
}
