package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"berth/agent/healthcheck"
	"berth/gpu/cuda"
)

// These are the names of the hidden commands that test GPUs by running CUDA code on them. berthd starts the first
// command in a container, and that command starts the second as a child process to test each GPU.
const (
	healthCheckName      = "check-gpus-compute"
	healthCheckChildName = "check-gpus-compute-child"
)

// newHealthChecker returns the agent's GPU health checker, which runs this executable in a container.
func (p *components) newHealthChecker() (*healthcheck.Checker, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find berthd executable: %w", err)
	}
	return healthcheck.New(healthcheck.Config{
		Runtime: p.runtime,
		Program: []string{self, healthCheckName},
		LogPath: filepath.Join(p.config.DataDir, healthCheckName+".log"),
	}), nil
}

// healthCheckCommand returns the hidden command that tests the given GPUs and prints a gpu.HealthCheck for each as
// JSON.
func healthCheckCommand() *cobra.Command {
	var load time.Duration
	cmd := &cobra.Command{
		Use:    healthCheckName + " UUID...",
		Short:  "Run GPU health checks in a container for berthd",
		Hidden: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			results := cuda.Run(cmd.Context(), cuda.Config{
				GPUs:    args,
				Load:    load,
				Command: []string{"/proc/self/exe", healthCheckChildName},
			})
			return json.NewEncoder(cmd.OutOrStdout()).Encode(results)
		},
	}

	cmd.Flags().DurationVar(&load, "load", 0, "how long to run the load test")
	return cmd
}

// healthCheckChildCommand returns the hidden command that healthCheckCommand runs as a child process.
func healthCheckChildCommand() *cobra.Command {
	return &cobra.Command{
		Use:    healthCheckChildName,
		Short:  "Run a health check on one GPU for berthd",
		Hidden: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			return cuda.ChildMain(args, cmd.OutOrStdout())
		},
	}
}
