package tenancy

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
)

// NotifyCommand returns the "berth notify" command group. It manages notification targets, which are the email
// addresses, chat channels and webhooks that berth sends notifications to.
func NotifyCommand(a *cli.App) *cobra.Command {
	names := cli.Targets.All().Names(func(t *model.NotificationTarget) string { return t.Name })
	return a.Group("notify", "Get notifications by chat, email or webhook", []string{"notifications"}, names,
		notifyListCommand(a), notifyAddCommand(a), notifyTestCommand(a), notifyRemoveCommand(a))
}

func targetView(*cli.NameResolver) output.View[model.NotificationTarget] {
	type target = model.NotificationTarget
	return output.View[target]{
		ID: func(t *target) string { return t.ID },
		Columns: []output.Column[target]{
			{Title: "NAME", Cell: func(t *target) string { return t.Name }},
			{Title: "USER", Cell: func(t *target) string { return t.User }},
			{Title: "SERVICE", Cell: func(t *target) string { return t.Service }},
			{Title: "TO", Cell: func(t *target) string { return t.Address }},
			{Title: "ON", Cell: kindsText},
			{Title: "QUEUED", Cell: func(t *target) string { return strconv.Itoa(t.Queued) }},
			{Title: "ID", Wide: true, Cell: func(t *target) string { return t.ID }},
			{Title: "EXPIRES", Wide: true, Cell: func(t *target) string {
				return cmp.Or(words.Time(t.ExpiresAt), "never")
			}},
			{Title: "STATUS", HasAdvice: true, Cell: targetStatus},
		},
	}
}

// kindsText lists the kinds of notifications that a target subscribes to, or returns "all".
func kindsText(t *model.NotificationTarget) string {
	// Given nil, ChooseNotificationKinds returns every kind that's allowed, and can't fail.
	allowed, _ := model.ChooseNotificationKinds(nil, t.IsAdmin)
	if len(allowed) == len(t.On) {
		return "all"
	}
	return joinKinds(t.On)
}

func joinKinds(kinds []model.NotificationKind) string {
	var names []string
	for _, kind := range kinds {
		names = append(names, string(kind))
	}
	return strings.Join(names, ",")
}

func targetStatus(t *model.NotificationTarget) string {
	switch {
	case t.HasExpired(time.Now()):
		return "expired (add the URL again to renew it)"
	case t.LastError != "" && t.Dropped > 0:
		return fmt.Sprintf("failing for %s, %d dropped: %s", output.Age(t.FailingSince), t.Dropped, t.LastError)
	case t.LastError != "":
		return "failing for " + output.Age(t.FailingSince) + ": " + t.LastError
	case t.DeliveredAt.IsZero():
		return "nothing sent yet"
	}
	return "delivered " + output.Ago(t.DeliveredAt)
}

func notifyListCommand(a *cli.App) *cobra.Command {
	return cli.ListCommand(a, cobra.Command{
		Short: "List your notification targets (cluster admins see everyone's)",
		Example: `  berth notify ls
  berth notify ls -o wide`,
	}, cli.Targets.All(), targetView)
}

func notifyAddHelp() string {
	text := `Get notified about your instances and jobs by email (mailto:ADDRESS), chat or webhook.
Most URLs contain secrets, so omit the argument to enter the URL at a prompt or on stdin.

Supported URLs:

  mailto:anna@example.org                  email via the cluster's mail server
  https://hooks.slack.com/services/…       Slack webhook (or slack://…)
  https://discord.com/api/webhooks/…       Discord webhook (or discord://…)
  ntfy://ntfy.sh/TOPIC                     Shoutrrr-style URL; also teams, telegram, mattermost,
                                           matrix, zulip, rocketchat, googlechat and gotify
  smtp://USER:PASSWORD@HOST:587?from=ADDRESS&to=ADDRESS
  https://example.org/hook                 signed webhook (Standard Webhooks)

URLs are stored encrypted. A target expires with the API key or login you used to add it.
To renew a target or change --on, add the same URL again.

Notification types for --on:
`
	for _, info := range model.NotificationKinds {
		text += fmt.Sprintf("\n  %-12s %s", info.Kind, info.Help)
		if info.IsForAdmins {
			text += " (cluster admins)"
		}
	}
	return text
}

func notifyAddCommand(a *cli.App) *cobra.Command {
	var request model.AddTargetRequest
	var on []string
	c := &cobra.Command{
		Use:     "add [URL]",
		Aliases: []string{"create"},
		Short:   "Add a chat, email or webhook notification target",
		Long:    notifyAddHelp(),
		Example: `  berth notify add mailto:anna@example.org
  berth notify add --on ended,failed,ends-soon,budget,idle
  berth notify add --name operators --on nodes,gpus,disks <slack-url.txt`,
		Args: func(_ *cobra.Command, args []string) error {
			// The usual error would quote the argument, which may be a secret.
			if len(args) > 1 {
				return cli.Usagef("too many arguments: expected one URL").
					Advise("Quote the URL, and separate --on values with commas")
			}
			return nil
		},
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) (err error) {
			request.URL = strings.Join(args, "")
			onCommandLine := request.URL != "" && request.URL != "-"
			if !onCommandLine {
				request.URL, err = a.ReadSecret("URL: ", request.URL)
				if err != nil {
					return err
				}
			}

			for _, kind := range on {
				request.On = append(request.On, model.NotificationKind(strings.TrimSpace(kind)))
			}

			// Check only that the kinds exist. The server decides whether this user can subscribe to them.
			if _, err := model.ChooseNotificationKinds(request.On, true /* isAdmin */); err != nil {
				return err
			}

			t, err := cl.AddTarget(c.Context(), request)
			if err != nil {
				return err
			}
			return printAddedTarget(a, t, onCommandLine)
		}),
	}

	c.Flags().StringSliceVar(&on, "on", nil, "comma-separated notification types (default: all available to you)")
	c.Flags().StringVar(&request.Name, "name", "", "target name (default: the service name)")
	return c
}

func printAddedTarget(a *cli.App, t *model.AddedTarget, urlOnCommandLine bool) error {
	err := a.PrintResult(t, t.Name, "notification target %s (%s) subscribed to: %s", t.Name, t.Address, joinKinds(t.On))
	if err != nil {
		return err
	}

	if t.Secret != "" && a.IsForPeople() {
		a.PrintLine("Signing secret (shown only once): %s", t.Secret)
	}

	if urlOnCommandLine && t.Service != "mailto" {
		a.PrintNote("WARNING: a URL on the command line is visible to other users and saved in your shell history")
		a.PrintNote("Next time, omit the argument and enter the URL at the prompt")
	}

	a.PrintNote("To send a test message: berth notify test %s", t.Name)
	return nil
}

// targetNameArgs is like cli.Args, but also rejects a URL given in place of a target name. URLs contain secrets, so
// they must not end up in a request path.
func targetNameArgs(names string) cobra.PositionalArgs {
	return cobra.MatchAll(cli.Args(names), func(_ *cobra.Command, args []string) error {
		if strings.ContainsAny(strings.Join(args, ""), ":@") {
			return cli.Usagef("expected a target name, not a URL").Advise("To list targets: `berth notify ls`")
		}
		return nil
	})
}

func notifyRemoveCommand(a *cli.App) *cobra.Command {
	return cli.DeleteCommand(a, cobra.Command{
		Use:     "rm NAME...",
		Short:   "Remove notification targets and their queued messages",
		Example: `  berth notify rm slack`,
		Args:    targetNameArgs("NAME..."),
	}, cli.Targets, "notification target %s removed")
}

func notifyTestCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "test [NAME...]",
		Short: "Send a test notification",
		Long: `Send a test notification to the given targets (default: all of yours). It's sent by the
cluster leader, like a real one. The exit code is 1 if any delivery fails.`,
		Example: `  berth notify test
  berth notify test slack`,
		Args: targetNameArgs("[NAME...]"),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, refs []string) (err error) {
			if len(refs) == 0 {
				refs, err = ownTargets(c.Context(), cl)
				if err != nil {
					return err
				}
			}

			if err := cli.FindAll(c.Context(), cl.Targets, refs); err != nil {
				return err
			}
			return cli.ForEach(c.Context(), refs, func(ref string) error {
				t, err := testTarget(c.Context(), cl, ref)
				if err != nil {
					return err
				}
				return a.PrintResult(t, t.Name, "test message delivered to %s (%s)", t.Name, t.Address)
			})
		}),
	}
}

// ownTargets returns the IDs of the caller's notification targets, or an error if there are none.
func ownTargets(ctx context.Context, cl *client.Client) ([]string, error) {
	me, err := cl.Identity(ctx)
	if err != nil {
		return nil, err
	}
	targets, err := cli.Targets.All()(ctx, cl)
	if err != nil {
		return nil, err
	}

	var ids []string
	for i := range targets {
		if targets[i].User == me.User {
			ids = append(ids, targets[i].ID)
		}
	}
	if len(ids) == 0 {
		return nil, model.Errorf(model.CodeNotFound, "you have no notification targets").
			Advise("To add one: `berth notify add`")
	}
	return ids, nil
}

const (
	testPollInterval = 200 * time.Millisecond

	// testTimeout is long because a test message has to wait for any delivery in progress, and for the rate limit.
	testTimeout = 2 * time.Minute
)

// testTarget sends a test message to a target and waits for the result.
func testTarget(ctx context.Context, cl *client.Client, ref string) (*model.NotificationTarget, error) {
	target, err := cl.Targets.Do(ctx, ref, "test")
	if err != nil {
		return nil, err
	}

	// The server clears PendingTest when the test finishes, and records a failure in LastError.
	start := time.Now()
	for target.PendingTest != 0 {
		if time.Since(start) > testTimeout {
			return nil, model.Errorf(model.CodeUnavailable,
				"timed out waiting for the test message to reach %s", target.Name).
				Advise("To check the result later: `berth notify ls`")
		}

		select {
		case <-time.After(testPollInterval):
		case <-ctx.Done():
			return nil, ctx.Err()
		}

		target, err = cl.Targets.Get(ctx, target.ID)
		if err != nil {
			return nil, err
		}
	}

	if target.LastError != "" {
		return nil, fmt.Errorf("failed to deliver test message to %s (%s): %s",
			target.Name, target.Address, target.LastError)
	}
	return target, nil
}
