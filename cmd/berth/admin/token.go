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

// TokenCommand returns the "berth admin cluster token" command group.
func TokenCommand(a *cli.App) *cobra.Command {
	return a.Group("token", "Manage join tokens for new nodes",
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
			{
				Title: "EXPIRES AT",
				Wide:  true,
				Cell:  func(j *model.JoinToken) string { return words.ExactTime(j.ExpiresAt) },
			},
			{Title: "LABELS", Wide: true, Cell: func(j *model.JoinToken) string { return label.Format(j.Labels) }},
			{Title: "USED BY", Cell: func(j *model.JoinToken) string { return strings.Join(joinedNodes(n, j), ", ") }},
		},
	}
}

// joinedNodes lists the nodes that joined with a token, each with the address that it connected from.
func joinedNodes(n *cli.NameResolver, j *model.JoinToken) (nodes []string) {
	for _, id := range j.Nodes {
		// Use the name and address recorded when the node joined. Nodes that joined before berth kept such records have
		// only their current name.
		text := n.Node(id)
		i := slices.IndexFunc(j.Hosts, func(h model.JoinedHost) bool { return h.Node == id })
		if i >= 0 {
			text = j.Hosts[i].Name + " from " + j.Hosts[i].From
		}
		nodes = append(nodes, text)
	}
	return nodes
}

func tokenListCommand(a *cli.App) *cobra.Command {
	return cli.ListCommand(a, cobra.Command{
		Short: "List join tokens",
		Long: `List join tokens, including expired and revoked ones. USED BY shows the nodes that joined
with each token and the addresses they connected from.`,
		Example: `  berth admin cluster token ls`,
	}, cli.Tokens.All(), tokenView)
}

func tokenRevokeCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "revoke ID...",
		Aliases: []string{"rm", "delete"},
		Short:   "Revoke join tokens (nodes that already joined aren't affected)",
		Example: `  berth admin cluster token revoke 01980000-0000-7000-8000-00000000000b`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			for i, text := range args {
				// The argument may be a whole token, berth-ROLE-ID-SECRET-…. Send only its ID, or the audit log would
				// record the secret.
				parts := strings.Split(text, "-")
				if len(parts) > 3 && parts[0] == "berth" {
					args[i] = parts[2]
				}
			}

			return a.ForEach(c.Context(), args, "join token %s revoked", func(id string) error {
				return cl.Tokens.Delete(c.Context(), id)
			})
		}),
	}
}

func tokenCreateCommand(a *cli.App) *cobra.Command {
	var request model.CreateJoinTokenRequest
	var runs string
	ttl := new(model.DefaultJoinTokenTTL)
	c := &cobra.Command{
		Use:   "create",
		Short: "Create a join token and print the join command",
		Long: `Create a token for adding a node. In a terminal, this prints a command to run as root on
the new node, which must have berth installed. In scripts, it prints only the token.

Workers run instances and jobs. Servers also store the cluster state. With three servers, the
cluster survives losing one. Creating the first token opens this node's cluster port
(tls_listen, default 7181).

The token is shown only once. Keep it secret: anyone who has it can add a node, and servers can
read every secret in the cluster. Pass it to berthd join on stdin, because other users can see
command lines.`,
		Example: `  berth admin cluster token create
  berth admin cluster token create --role server --uses 2 --runs off
  berth admin cluster token create --uses 20 --label pool=teaching
  berth admin cluster token create | ssh root@gpu-2 berthd join gpu-1:7181`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			request.TTLSeconds = int64(ttl.Seconds())
			request.NoRuns = runs == "off"
			issued, err := cl.CreateJoinToken(c.Context(), request)
			if err != nil {
				return err
			}

			if !a.IsForPeople() || !prompt.IsTerminal(a.Stdout) {
				return a.PrintResult(issued, issued.ID, "%s", issued.Token)
			}
			printJoinLines(a, issued)
			return nil
		}),
	}

	c.Flags().StringVar(&request.Role, "role", model.NodeWorker, "role for the new node: worker or server")
	c.Flags().IntVar(&request.Uses, "uses", model.DefaultJoinTokenUses, "number of nodes that can join with this token")
	defaultTTL := words.Seconds(int64(ttl.Seconds()))
	c.Flags().Var(quantity.DurationFlag(&ttl), "ttl", "token lifetime, e.g. 30m or 7d (default: "+defaultTTL+")")
	addNodeSettingFlags(c, &request.Labels, &runs)
	return c
}

// printJoinLines prints the lines to paste into a shell on the new node. The token is passed in a here-document,
// because every user on a machine can read command lines. "sudo NAME=TOKEN berthd" would expose the token too.
func printJoinLines(a *cli.App, issued *model.IssuedJoinToken) {
	a.PrintLine("Run this as root on the new %s (valid until %s):", issued.Role, words.Time(issued.ExpiresAt))
	for _, line := range []string{"", "berthd join " + issued.Address + " <<END", issued.Token, "END", ""} {
		a.PrintLine("%s", line)
	}

	if issued.Role == model.NodeWorker {
		a.PrintLine("Then approve the new worker's hardware. To see how, run berth status on this machine.")
	}
	a.PrintLine("To see which nodes joined with this token: berth admin cluster token ls")
}

// tokenIDs lists the IDs of valid join tokens for shell completion.
var tokenIDs = cli.Tokens.All().
	Only(func(j *model.JoinToken) bool { return j.Status(time.Now()) == "valid" }).
	Names(func(j *model.JoinToken) string { return j.ID })
