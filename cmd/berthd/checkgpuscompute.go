package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"berth/agent/verifier"
	"berth/gpu/cuda"
)

// Commands that test GPUs. berthd starts verifyGPUs in a container, and verifyGPUs starts verifyChild.
const (
	verifyGPUs  = "check-gpus-compute"
	verifyChild = "check-gpus-compute-child"
)

// newVerifier returns the part of the agent that tests GPUs, with this program in a container.
func (p *components) newVerifier() (*verifier.Verifier, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find berthd executable: %w", err)
	}
	return verifier.New(verifier.Config{
		Runtime: p.runtime, Program: []string{self, verifyGPUs}, LogPath: filepath.Join(p.config.DataDir, verifyGPUs+".log"),
	}), nil
}

// verifyGPUsCommand prints a gpu.Verification for each GPU as JSON; it isn't for users.
func verifyGPUsCommand() *cobra.Command {
	var load time.Duration
	cmd := &cobra.Command{
		Use: verifyGPUs + " UUID...", Short: "Run GPU health checks in a container for berthd", Hidden: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			return json.NewEncoder(cmd.OutOrStdout()).Encode(cuda.Run(cmd.Context(), cuda.Config{
				GPUs: args, Load: load, Command: []string{"/proc/self/exe", verifyChild},
			}))
		},
	}
	cmd.Flags().DurationVar(&load, "load", 0, "how long to run the load test")
	return cmd
}

func verifyChildCommand() *cobra.Command {
	return &cobra.Command{
		Use: verifyChild, Short: "Run a health check on one GPU for berthd", Hidden: true,
		RunE: func(cmd *cobra.Command, args []string) error { return cuda.ChildMain(args, cmd.OutOrStdout()) },
	}
}
