package cli

import (
	"testing"

	"github.com/spf13/cobra"
)

func TestArgs(t *testing.T) {
	for _, c := range []struct {
		names    []string
		min, max int // numbers of arguments that are accepted
	}{
		{nil, 0, 0}, {[]string{"NAME"}, 1, 1}, {[]string{"[NAME]"}, 0, 1}, {[]string{"NODE", "CONTAINER..."}, 2, 9}, {[]string{"A", "B", "[C]"}, 2, 3},
	} {
		for n := range 10 {
			err := Args(c.names...)(&cobra.Command{Use: "x"}, make([]string, n))
			if valid := n >= c.min && n <= c.max; valid != (err == nil) {
				t.Errorf("%d arguments for %v: %v", n, c.names, err)
			}
		}
	}
}
