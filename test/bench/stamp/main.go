// Command stamp runs in benchmark containers. It prints the time in Unix nanoseconds. With the argument "serve", it
// answers HTTP requests on port 8888 with its start time instead.
package main

import (
	"fmt"
	"log"
	"net/http"
	"os"
	"time"
)

func main() {
	started := time.Now().UnixNano()
	if len(os.Args) > 1 && os.Args[1] == "serve" {
		log.Fatal(http.ListenAndServe(":8888", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, started) })))
	}
	fmt.Println(started)
}
