package flaghelp

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestBooleanFlagsHaveNoSuffix(t *testing.T) {
	root := &cobra.Command{Use: "berth"}
	root.PersistentFlags().Bool("no-headers", false, "inherited")
	rm := &cobra.Command{Use: "rm", Run: func(*cobra.Command, []string) {}}
	rm.Flags().Bool("yes", false, "local")
	root.AddCommand(rm)
	Shorten(root)

	var help strings.Builder
	root.SetOut(&help)
	root.SetArgs([]string{"rm", "--help"})
	if err := root.Execute(); err != nil {
		t.Fatal(err)
	}
	if text := help.String(); !strings.Contains(text, "--yes ") || strings.ContainsAny(text, "=(") {
		t.Errorf("the help is:\n%s", text)
	}
}
