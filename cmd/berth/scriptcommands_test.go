package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"berth/model/oci"
)

func calledCommand(ts *testscript.TestScript, neg bool, args []string) {
	ctx, cancel := context.WithTimeout(context.Background(), scriptTime)
	defer cancel()
	ts.Check(server(ts).AwaitRequest(ctx, args[0], !neg))
}

func writesCommand(ts *testscript.TestScript, _ bool, args []string) {
	ctx, cancel := context.WithTimeout(context.Background(), scriptTime)
	defer cancel()
	end := "\n"
	if args[0] == "-n" {
		args, end = args[1:], ""
	}
	ts.Check(server(ts).AppendLog(ctx, args[0], args[1]+end))
}

func pullsCommand(ts *testscript.TestScript, _ bool, args []string) {
	percent, err := strconv.ParseInt(args[1], 10, 64)
	ts.Check(err)
	ctx, cancel := context.WithTimeout(context.Background(), scriptTime)
	defer cancel()
	ts.Check(server(ts).SetPullProgress(ctx, args[0], oci.PullProgress{
		Reference: "demo", DoneBytes: percent << 20, TotalBytes: 100 << 20, Layers: 5, LayersDone: 2}))
}

// freePortCommand sets a variable to an unused port. The system doesn't choose ports from this range for
// other connections.
func freePortCommand(ts *testscript.TestScript, _ bool, args []string) {
	for {
		port := strconv.Itoa(20000 + rand.IntN(10000))
		if l, err := net.Listen("tcp", "127.0.0.1:"+port); err == nil {
			ts.Check(l.Close())
			ts.Setenv(args[0], port)
			return
		}
	}
}

func servesCommand(ts *testscript.TestScript, _ bool, args []string) {
	page := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "you are at %s of a container", r.URL.Path)
	}))
	ts.Defer(page.Close)
	ts.Setenv(args[0], strconv.Itoa(page.Listener.Addr().(*net.TCPAddr).Port))
}

func fetchesCommand(ts *testscript.TestScript, neg bool, args []string) {
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: scriptTime}
	for deadline := time.Now().Add(scriptTime); ; {
		res, err := client.Get(args[0])
		if err == nil {
			text, err := io.ReadAll(res.Body)
			res.Body.Close()
			ts.Check(err)
			if !strings.Contains(string(text), args[1]) {
				ts.Fatalf("%s says %q", args[0], text)
			}
			return
		}
		if neg && !errors.Is(err, syscall.ECONNREFUSED) {
			return
		}
		if time.Now().After(deadline) {
			ts.Fatalf("%v", err)
		}
		time.Sleep(10 * time.Millisecond)
	}
}
