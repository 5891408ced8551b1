# Builds the benchmark of commit $1 as the program $2. Instead of running its steps, it reads a number from each line
# of its input, starts that many instances, and prints the nanoseconds it took. See ../throughput.go.
set -euo pipefail
source=$(mktemp -d)
trap 'rm -rf "$source"' EXIT
git archive "$1" | tar -x -C "$source"
cd "$source"
cat >test/bench/bursts.go <<'GO'
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
)

func init() {
	ctx, h := context.Background(), &host{dir: os.Args[1]}
	_, err := h.withFleet(ctx, "baseline", func(_ voters, f *fleet) ([]result, error) {
		fmt.Println("ready")
		for {
			var count int
			if _, err := fmt.Scan(&count); err != nil {
				return nil, nil
			}
			times, err := f.start(ctx, 8, count)
			if err := errors.Join(err, f.end(ctx)); err != nil {
				return nil, err
			}
			fmt.Println(slices.Max(times.placed).Nanoseconds())
		}
	})
	if err != nil {
		log.Fatal(err)
	}
	os.Exit(0)
}
GO
go build -buildvcs=false -ldflags '-s -w' -o "$2" ./test/bench
