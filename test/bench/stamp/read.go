package main

import (
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"time"
)

func timeRead(path string) {
	began := time.Now()
	file, err := os.Open(path)
	if err != nil {
		log.Fatal(err)
	}
	defer file.Close()

	buffer := make([]byte, 1<<20)
	size := 0
	for {
		n, err := file.Read(buffer)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			log.Fatal(err)
		}
		size += n
	}
	fmt.Println(size, time.Since(began).Nanoseconds())
}
