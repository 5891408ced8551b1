package admin

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/model"
)

// ClusterStatusCommand returns the "berth admin cluster status" command.
func ClusterStatusCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "status",
		Aliases: []string{"servers"},
		Short:   "List servers with their role, health and lag",
		Long: `List the servers that store the cluster state, as seen by the leader.

An odd number of servers are voters, and a write commits once a majority of them store it.
The rest are candidates, which replicate the state but don't vote.`,
		Example: "  berth admin cluster status\n  berth admin cluster status -o wide",
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			servers, err := cl.Servers(c.Context())
			if err != nil {
				return err
			}

			if err := output.PrintList(a.Printer, serverView(), servers); err != nil {
				return err
			}
			if a.IsForPeople() {
				printUpgrade(c.Context(), a, cl)
			}
			return nil
		}),
	}
}

func serverView() output.View[model.Server] {
	return output.View[model.Server]{
		Columns: []output.Column[model.Server]{
			{Title: "NAME", Cell: func(s *model.Server) string { return s.Name }},
			{Title: "ROLE", Cell: serverRole},
			{Title: "HEALTH", Cell: func(s *model.Server) string {
				if s.Healthy {
					return "ok"
				}
				return "UNREACHABLE"
			}},
			{Title: "ADDRESS", Cell: func(s *model.Server) string { return s.Address }},
			{Title: "TERM", Cell: func(s *model.Server) string { return fmt.Sprint(s.Term) }},
			{Title: "INDEX", Cell: func(s *model.Server) string { return fmt.Sprint(s.Index) }},
			{Title: "LAG", Cell: func(s *model.Server) string { return fmt.Sprint(s.MissingEntries) }},
			{Title: "CLOCK SKEW", Cell: func(s *model.Server) string { return fmt.Sprintf("%+dms", s.ClockOffsetMS) }},
			{
				Title: "CERTIFICATE EXPIRES",
				Wide:  true,
				Cell:  func(s *model.Server) string { return output.Time(s.CertificateExpiresAt) },
			},
			{Title: "VERSION", Cell: func(s *model.Server) string { return s.Version }},
			{Title: "MESSAGE", HasAdvice: true, Cell: func(s *model.Server) string { return s.Message }},
		},
	}
}

func serverRole(s *model.Server) string {
	switch {
	case s.Leader:
		return "leader"
	case s.Voter:
		return "voter"
	}
	return "candidate"
}

// printUpgrade prints what an unfinished upgrade is waiting for. This is only extra detail, so it prints nothing if
// the request is slow or fails.
func printUpgrade(ctx context.Context, a *cli.App, cl *client.Client) {
	ctx, cancel := context.WithTimeout(ctx, optionalRequestTimeout)
	defer cancel()

	s, err := cl.Status(ctx)
	if err != nil {
		return
	}

	for _, warning := range s.Warnings {
		if warning.Code == "upgrade_unfinished" {
			printWarning(a, &warning)
		}
	}
}
