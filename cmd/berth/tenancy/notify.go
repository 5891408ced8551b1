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

func NotifyCommand(a *cli.App) *cobra.Command {
	names := cli.Targets.All().Names(func(t *model.NotificationTarget) string { return t.Name })
	return a.Group("notify", "Get messages about your work by chat, e-mail or webhook", []string{"notifications"}, names,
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
			{Title: "EXPIRES", Wide: true, Cell: func(t *target) string { return cmp.Or(words.Time(t.ExpiresAt), "never") }},
			{Title: "STATUS", HasAdvice: true, Cell: targetStatus},
		},
	}
}

func kindsText(t *model.NotificationTarget) string {
	if all, _ := model.ChooseNotificationKinds(nil, t.IsAdmin); len(all) == len(t.On) {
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
		return "expired with its credential: add the URL again"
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
		Short: "List your notification targets with their last errors; cluster admins see all targets",
		Example: `  berth notify ls
  berth notify ls -o wide`,
	}, cli.Targets.All(), targetView)
}

func notifyAddHelp() string {
	text := `Adds a target that gets messages about your instances and jobs. The URL is one of:

  mailto:anna@example.org                  through the mail server of the cluster
  https://hooks.slack.com/services/…       as Slack shows it, or slack://…
  https://discord.com/api/webhooks/…       as Discord shows it, or discord://…
  ntfy://ntfy.sh/TOPIC                     also teams, telegram, mattermost, matrix, zulip,
                                           rocketchat, googlechat and gotify, as in shoutrrr
  smtp://USER:PASSWORD@HOST:587?from=ADDRESS&to=ADDRESS
  https://example.org/hook                 a signed webhook, as in Standard Webhooks

Most URLs are secrets, and other users can see command lines. Without the argument, the
URL is typed on the terminal, or read from standard input. berth stores the URL encrypted.

The target ends with the API key or the sign-in with which you add the target. To renew a
target, or to change --on, add the same URL again.

Kinds for --on:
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
		Short:   "Add a chat, a mailbox or a webhook that gets your notifications",
		Long:    notifyAddHelp(),
		Example: `  berth notify add mailto:anna@example.org
  berth notify add --on ended,failed,ends-soon,budget,idle
  berth notify add --name operators --on nodes,gpus,disks <slack-url.txt`,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) > 1 { // the usual error would quote the argument, which may be a secret
				return cli.Usagef("%s takes one URL: put the URL in quotes, and separate the kinds of --on by commas", c.CommandPath())
			}
			return nil
		},
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) (err error) {
			request.URL = strings.Join(args, "")
			isArgument := request.URL != "" && request.URL != "-"
			if !isArgument {
				if request.URL, err = a.ReadSecret("URL: ", request.URL); err != nil {
					return err
				}
			}
			for _, kind := range on {
				request.On = append(request.On, model.NotificationKind(strings.TrimSpace(kind)))
			}
			if _, err := model.ChooseNotificationKinds(request.On, true); err != nil {
				return err
			}
			t, err := cl.AddTarget(c.Context(), request)
			if err != nil {
				return err
			}
			return printAddedTarget(a, t, isArgument)
		}),
	}
	c.Flags().StringSliceVar(&on, "on", nil, "kinds of notifications, separated by commas (default: all that you may get)")
	c.Flags().StringVar(&request.Name, "name", "", "name of the target (default: its service)")
	return c
}

func printAddedTarget(a *cli.App, t *model.AddedTarget, wasArgument bool) error {
	if err := a.PrintResult(t, t.Name, "notification target %s (%s) gets: %s", t.Name, t.Address, joinKinds(t.On)); err != nil {
		return err
	}
	if t.Secret != "" && a.IsForPeople() {
		a.PrintLine("signing secret, shown only now: %s", t.Secret)
	}
	if wasArgument && t.Service != "mailto" {
		a.PrintNote("other users of this machine can see command lines, and your shell's history has the URL: without the argument, berth asks for the URL")
	}
	a.PrintNote("to try the target: berth notify test %s", t.Name)
	return nil
}

// refuseURLs refuses URLs in place of the names of targets. A URL is a secret, and must not get into the path of a request.
func refuseURLs(names string) cobra.PositionalArgs {
	return cobra.MatchAll(cli.Args(names), func(c *cobra.Command, args []string) error {
		if strings.ContainsAny(strings.Join(args, ""), ":@") {
			return cli.Usagef("%s takes names of targets, not URLs: berth notify ls shows the names", c.CommandPath())
		}
		return nil
	})
}

func notifyRemoveCommand(a *cli.App) *cobra.Command {
	return cli.DeleteCommand(a, cobra.Command{
		Use:     "rm NAME...",
		Short:   "Remove notification targets, with the notifications that wait for them",
		Example: `  berth notify rm slack`,
		Args:    refuseURLs("NAME..."),
	}, cli.Targets, "notification target %s removed")
}

func notifyTestCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "test [NAME...]",
		Short: "Send a test message, and show whether the target has accepted the message",
		Long: `Sends a test message to the named targets, or to all your targets. The leader of the cluster
sends the message in the same way as a notification. The exit code is 1 if a target fails.`,
		Example: `  berth notify test
  berth notify test slack`,
		Args: refuseURLs("[NAME...]"),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, refs []string) (err error) {
			if len(refs) == 0 {
				if refs, err = ownTargets(c.Context(), cl); err != nil {
					return err
				}
			}
			return cli.ForEach(c.Context(), refs, func(ref string) error {
				t, err := testTarget(c.Context(), cl, ref)
				if err != nil {
					return err
				}
				return a.PrintResult(t, t.Name, "notification target %s (%s) has accepted the test message", t.Name, t.Address)
			})
		}),
	}
}

// ownTargets returns the ids of the caller's targets.
func ownTargets(ctx context.Context, cl *client.Client) (ids []string, err error) {
	me, err := cl.Identity(ctx)
	if err != nil {
		return nil, err
	}
	all, err := cli.Targets.All()(ctx, cl)
	for i := range all {
		if all[i].User == me.User {
			ids = append(ids, all[i].ID)
		}
	}
	if err == nil && len(ids) == 0 {
		err = model.Errorf(model.CodeNotFound, "you have no notification target: add one with berth notify add")
	}
	return ids, err
}

const (
	testPollInterval = 200 * time.Millisecond
	testTimeout      = 2 * time.Minute // a test waits for the current attempt, and for the limit on messages
)

// testTarget starts a test and waits for its result.
func testTarget(ctx context.Context, cl *client.Client, ref string) (*model.NotificationTarget, error) {
	t, err := cl.Targets.Do(ctx, ref, "test")
	start := time.Now()
	for err == nil && t.PendingTest != 0 {
		if time.Since(start) > testTimeout {
			return nil, model.Errorf(model.CodeUnavailable, "the test of notification target %s has no result yet: berth notify ls shows the result later", t.Name)
		}
		select {
		case <-time.After(testPollInterval):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		t, err = cl.Targets.Get(ctx, t.ID)
	}
	if err == nil && t.LastError != "" {
		return nil, fmt.Errorf("notification target %s (%s) didn't get the test message: %s", t.Name, t.Address, t.LastError)
	}
	return t, err
}
