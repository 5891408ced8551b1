package admin

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/cmd/berth/quantity"
	"berth/internal/prompt"
	"berth/internal/words"
	"berth/model"
	"berth/model/label"
)

func TokenCommand(a *cli.App) *cobra.Command {
	return a.Group("token", "Manage tokens for nodes that join the cluster",
		[]string{"tokens"}, tokenIDs, tokenCreateCommand(a), tokenListCommand(a), tokenRevokeCommand(a))
}

func tokenView(n *cli.NameResolver) output.View[model.JoinToken] {
	return output.View[model.JoinToken]{
		Columns: []output.Column[model.JoinToken]{
			{Title: "ID", Cell: func(j *model.JoinToken) string { return j.ID }},
			{Title: "ROLE", Cell: func(j *model.JoinToken) string { return j.Role }},
			{Title: "STATUS", Cell: func(j *model.JoinToken) string { return j.Status(time.Now()) }},
			{Title: "USES LEFT", Cell: func(j *model.JoinToken) string { return strconv.Itoa(j.UsesLeft) }},
			{Title: "EXPIRES", Cell: func(j *model.JoinToken) string { return output.Relative(j.ExpiresAt) }},
			{Title: "CREATED BY", Cell: func(j *model.JoinToken) string { return j.CreatedBy }},
			{Title: "AGE", Cell: func(j *model.JoinToken) string { return output.Age(j.CreatedAt) }},
			{Title: "EXPIRES AT", Wide: true, Cell: func(j *model.JoinToken) string { return words.ExactTime(j.ExpiresAt) }},
			{Title: "LABELS", Wide: true, Cell: func(j *model.JoinToken) string { return label.Format(j.Labels) }},
			{Title: "USED BY", Cell: func(j *model.JoinToken) string { return strings.Join(joinedHosts(n, j), ", ") }},
		},
	}
}

// joinedHosts returns the hosts that joined with a token, each with its address at that time.
func joinedHosts(n *cli.NameResolver, j *model.JoinToken) (hosts []string) {
	for _, id := range j.Nodes {
		text := n.Node(id)
		if i := slices.IndexFunc(j.Hosts, func(h model.JoinedHost) bool { return h.Node == id }); i >= 0 {
			text = j.Hosts[i].Name + " from " + j.Hosts[i].From
		}
		hosts = append(hosts, text)
	}
	return hosts
}

func tokenListCommand(a *cli.App) *cobra.Command {
	return cli.ListCommand(a, cobra.Command{
		Short: "List join tokens, and the nodes that have joined with them",
		Long: `Lists join tokens, also expired and revoked ones, and the nodes that have joined with each
token. The address of a node is the one that the server saw during the join.`,
		Example: `  berth admin cluster token ls`,
	}, cli.Tokens.All(), tokenView)
}

func tokenRevokeCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "revoke ID...",
		Aliases: []string{"rm", "delete"},
		Short:   "Revoke join tokens; nodes that have joined stay",
		Example: `  berth admin cluster token revoke 01980000-0000-7000-8000-00000000000b`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			for i, text := range args {
				// The argument may be a whole token: berth-ROLE-ID-SECRET-…. Send only its id, or the audit log would
				// record the secret.
				if parts := strings.Split(text, "-"); len(parts) > 3 && parts[0] == "berth" {
					args[i] = parts[2]
				}
			}
			return a.ForEach(c.Context(), args, "join token %s revoked", func(id string) error { return cl.Tokens.Delete(c.Context(), id) })
		}),
	}
}

func tokenCreateCommand(a *cli.App) *cobra.Command {
	var token model.CreateJoinTokenRequest
	var runs string
	lasts := new(model.DefaultJoinTokenTTL)
	c := &cobra.Command{
		Use:   "create",
		Short: "Create a join token and print the join command",
		Long: `Creates a join token. On a terminal, the command prints the lines to paste as root on the
new node, where berth must be installed, and in scripts the token alone. The first token
opens this node's port for other nodes (tls_listen, 7181 by default). A worker runs
instances. A server also stores the cluster's state; with three servers the cluster
survives the loss of one.

The token is secret and shown only once: whoever has it can add a node, and a server can
read all secrets of the cluster. Don't put it into the arguments of a command, which all
users of a node can read: berthd join reads it from standard input.`,
		Example: `  berth admin cluster token create
  berth admin cluster token create --role server --uses 2 --runs off
  berth admin cluster token create --uses 20 --label pool=teaching
  berth admin cluster token create | ssh root@gpu-2 berthd join gpu-1:7181`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			token.TTLSeconds, token.NoRuns = int64(lasts.Seconds()), runs == "off"
			made, err := cl.CreateJoinToken(c.Context(), token)
			if err != nil {
				return err
			}
			if !a.IsForPeople() || !prompt.IsTerminal(a.Stdout) {
				return a.PrintResult(made, made.ID, "%s", made.Token)
			}
			printJoinLines(a, made)
			return nil
		}),
	}
	c.Flags().StringVar(&token.Role, "role", model.NodeWorker, "role of the new node: worker or server")
	c.Flags().IntVar(&token.Uses, "uses", model.DefaultJoinTokenUses, "number of nodes that can join with the token")
	c.Flags().Var(quantity.DurationFlag(&lasts), "ttl", "validity of the token, such as 30m or 7d (default: "+words.Seconds(int64(lasts.Seconds()))+")")
	addNodeSettingFlags(c, &token.Labels, &runs)
	return c
}

// printJoinLines prints the lines to paste into the shell of the new host. A here-document passes the token, because
// all users of a host can read command lines. "sudo NAME=TOKEN berthd" would show the token too.
func printJoinLines(a *cli.App, made *model.IssuedJoinToken) {
	a.PrintLine("Paste these lines as root on the new %s (valid until %s):", made.Role, words.Time(made.ExpiresAt))
	for _, line := range []string{"", "berthd join " + made.Address + " <<END", made.Token, "END", ""} {
		a.PrintLine("%s", line)
	}
	if made.Role == model.NodeWorker {
		a.PrintLine("Then run berth status here: it shows the command that accepts the hardware of the worker.")
	}
	a.PrintLine("berth admin cluster token ls shows which nodes have joined with the token, and from where.")
}

var tokenIDs = cli.Tokens.All().Only(func(j *model.JoinToken) bool { return j.Status(time.Now()) == "valid" }).
	Names(func(j *model.JoinToken) string { return j.ID })
