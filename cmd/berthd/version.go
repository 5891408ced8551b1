package main

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"berth/runtime"
	"berth/runtime/advisory"
)

func versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print berthd, containerd and runc versions",
		Args:  cobra.NoArgs,
		Run: func(cmd *cobra.Command, _ []string) {
			fmt.Fprintln(cmd.OutOrStdout(), "berthd", version)
			for _, program := range []string{"containerd", "runc"} {
				fmt.Fprintln(cmd.OutOrStdout(), program, programVersion(cmd.Context(), program))
			}
		},
	}
}

// programVersion returns the version of a program that is bundled with berth.
func programVersion(ctx context.Context, name string) string {
	path := filepath.Join(runtime.ProgramDir(), name)
	output, err := exec.CommandContext(ctx, path, "--version").Output()
	if err != nil {
		return "unknown: " + err.Error()
	}
	return strings.TrimPrefix(advisory.ParseVersion(string(output)), "v")
}
