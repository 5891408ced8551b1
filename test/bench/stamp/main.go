// Command stamp runs in benchmark containers.
//
//	stamp             prints the time in Unix nanoseconds
//	stamp serve       answers HTTP requests on port 8888 with its start time
//	stamp train MIB   keeps saving a checkpoint, and answers HTTP requests with its longest pause
//	stamp read FILE   reads a file, and prints its size and the nanoseconds that took
package main

import (
	"fmt"
	"log"
	"net/http"
	"os"
	"strconv"
	"time"
)

func main() {
	started := time.Now().UnixNano()
	if len(os.Args) == 1 {
		fmt.Println(started)
		return
	}

	switch os.Args[1] {
	case "serve":
		serve(func() int64 { return started })
	case "train":
		sizeMiB, err := strconv.Atoi(os.Args[2])
		if err != nil {
			log.Fatal(err)
		}
		train(sizeMiB)
	case "read":
		timeRead(os.Args[2])
	default:
		log.Fatalf("unknown command %q", os.Args[1])
	}
}

// serve answers every HTTP request with a number. It never returns.
func serve(number func() int64) {
	handler := func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, number()) }
	log.Fatal(http.ListenAndServe(":8888", http.HandlerFunc(handler)))
}
