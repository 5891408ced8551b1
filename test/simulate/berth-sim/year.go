package main

import (
	"encoding/json"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"berth/cmd/berth/cli"
	"berth/test/simulate/lab"
)

func yearCommand(a *cli.App) *cobra.Command {
	var config lab.Config
	var file string
	var showEvents bool
	c := &cobra.Command{
		Use:   "year",
		Short: "Check the waits of 40 people and the idle GPUs during a year",
		Long: `Runs the state, the scheduler and the leader in simulated time, for 40 people in four
workspaces on hosts with 8 GPUs, with all features and some faults. The work grows with the
number of hosts. A violation is a case in which berth hasn't kept its word; the tables show
the first cases of each kind, and the JSON has all, with the figures of each week.`,
		Example:           `  berth-sim year --days 28 --save after.json`,
		Args:              cli.Args(),
		ValidArgsFunction: cobra.NoFileCompletions,
	}

	c.Flags().IntVar(&config.Hosts, "hosts", lab.DefaultHosts, "number of hosts")
	c.Flags().IntVar(&config.Days, "days", 365, "number of days on which people submit work")
	c.Flags().Uint64Var(&config.Seed, "seed", 1, "seed of the random work")
	c.Flags().StringVar(&config.Services, "services", "",
		"add four model servers in this `mode`: awake, sleeping, or priority (sleeping, with priority 10)")
	c.Flags().StringVar(&file, "save", "", "also write the result as JSON to this `file`")
	c.Flags().BoolVar(&showEvents, "events", false, "write all events of the cluster to standard error")

	c.RunE = func(c *cobra.Command, _ []string) error {
		if showEvents {
			config.Events = c.ErrOrStderr()
		}
		if config.Hosts < 2 || config.Days < 1 {
			return cli.Usagef("--hosts %d --days %d: the lab needs at least 2 hosts and 1 day",
				config.Hosts, config.Days)
		}
		if _, known := lab.ServiceModes[config.Services]; !known && config.Services != "" {
			return cli.Usagef("--services must be awake, sleeping or priority")
		}

		r, err := lab.Run(c.Context(), config)
		if err != nil {
			return err
		}

		if file != "" {
			if err := saveResult(file, r); err != nil {
				return err
			}
		}

		if a.IsMachineReadable() {
			return a.WriteDocument(r)
		}

		const examplesPerViolation = 2
		_, err = fmt.Fprint(c.OutOrStdout(), r.Tables(examplesPerViolation))
		return err
	}
	return c
}

func saveResult(file string, r *lab.Result) error {
	data, err := json.MarshalIndent(r, "", " ")
	if err != nil {
		return err
	}
	return os.WriteFile(file, data, 0o600)
}

func loadResults(files []string) (results []*lab.Result, err error) {
	for _, file := range files {
		data, err := os.ReadFile(file) // #nosec G304 -- the user names the file
		if err != nil {
			return nil, err
		}
		var r lab.Result
		if err := json.Unmarshal(data, &r); err != nil {
			return nil, fmt.Errorf("read %s: %w", file, err)
		}
		results = append(results, &r)
	}
	return results, nil
}

func plotCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "plot BEFORE AFTER",
		Short:   "Draw the weeks of two saved years as SVG",
		Example: `  berth-sim plot before.json after.json > year.svg`,
		Args:    cli.Args("BEFORE", "AFTER"),
		RunE: func(c *cobra.Command, files []string) error {
			results, err := loadResults(files)
			if err != nil {
				return err
			}
			_, err = fmt.Fprint(c.OutOrStdout(), lab.Plot(results[0], results[1]))
			return err
		},
	}
}

func statsCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "stats FILE...",
		Short:   "Show the waiting times and efficiency of saved results side by side",
		Example: `  berth-sim stats seed-*.json`,
		Args:    cli.Args("FILE..."),
		RunE: func(c *cobra.Command, files []string) error {
			results, err := loadResults(files)
			if err != nil {
				return err
			}
			_, err = fmt.Fprint(c.OutOrStdout(), lab.Stats(results))
			return err
		},
	}
}
