package main

import (
	"github.com/rogpeppe/go-internal/testscript"

	"berth/test/support/fakecluster"
)

func opensCommand(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: opens VARIABLE")
	}
	address, authority, err := ts.Value(serverKey{}).(*fakecluster.Server).OpenTLS(nil)
	ts.Check(err)
	ts.Setenv(args[0], address)
	ts.Setenv(args[0]+"_HASH", authority)
}
