// Command stamp runs in benchmark containers. It prints its start time in Unix nanoseconds, streams zeros to every
// connection on port 8888, and exits on a signal. With the argument "http", it answers HTTP requests there instead.
package main

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

func main() {
	fmt.Println(time.Now().UnixNano())
	if len(os.Args) > 1 && os.Args[1] == "http" {
		go serve(respond)
	} else {
		go serve(send)
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	<-stop
}

func serve(handle func(net.Conn)) {
	listener, err := net.Listen("tcp", ":8888")
	for err == nil {
		var conn net.Conn
		if conn, err = listener.Accept(); err == nil {
			go handle(conn)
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

// respond answers GETs, and requests whose body is one line of JSON. net/http would add to the startup time and memory
// that other steps measure.
func respond(conn net.Conn) {
	defer conn.Close()
	for lines := bufio.NewScanner(conn); lines.Scan(); {
		if text := lines.Text(); strings.HasPrefix(text, "GET ") || strings.HasPrefix(text, "{") {
			fmt.Fprint(conn, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}")
		}
	}
}
