package main

import (
	"encoding/json"
	"fmt"
	"os"

	"github.com/moby/sys/user"
)

// runUser looks up USER or USER:GROUP the way Docker does, and prints either a user.ExecUser as JSON or the error.
func runUser(spec string) int {
	found, err := user.GetExecUserPath(spec, &user.ExecUser{Home: "/"}, "/etc/passwd", "/etc/group")
	if err != nil {
		fmt.Println(err)
		return 1
	}
	return printError(json.NewEncoder(os.Stdout).Encode(found))
}
