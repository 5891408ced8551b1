package tenancy

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/cmd/berth/quantity"
	"berth/gpu"
	"berth/internal/words"
	"berth/model"
)

// PriceCommand returns the "berth admin price" command group.
func PriceCommand(a *cli.App) *cobra.Command {
	return a.Group("price", "Manage GPU, CPU and memory prices", []string{"prices"}, nil,
		priceListCommand(a), priceSetCommand(a), priceRemoveCommand(a))
}

func priceView(n *cli.NameResolver) output.View[model.Price] {
	return output.View[model.Price]{
		Name: priceName,
		Columns: []output.Column[model.Price]{
			{Title: "RESOURCE", Cell: func(p *model.Price) string { return p.Resource }},
			{Title: "GPU TYPE", Cell: func(p *model.Price) string { return p.GPUType }},
			{Title: "NODE", Cell: func(p *model.Price) string { return n.Node(p.Node) }},
			{Title: "PER HOUR", Cell: func(p *model.Price) string { return words.ExactMoney(p.Amount) }},
		},
	}
}

// priceName returns the arguments that identify a price in "price set" and "price rm", such as "gpu a100".
func priceName(p *model.Price) string { return strings.TrimSpace(p.Resource + " " + p.GPUType) }

func priceListCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List prices",
		Long: `List hourly prices per GPU, per CPU and per GiB of memory.

The longest matching GPU type wins, and * matches any type. A price with a node applies only
to that node.

Resources without a price are free. However, workspaces with a budget or spending limit can't
use GPUs that have no price.`,
		Example: `  berth admin price ls`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			book, err := readPriceBook(c.Context(), a, cl)
			if err != nil {
				return err
			}
			return output.PrintList(a.Printer, priceView(cli.NewNameResolver(c.Context(), cl)), book.Items)
		}),
	}
}

// readPriceBook returns all of the cluster's prices, and warns about GPU types that have none.
func readPriceBook(ctx context.Context, a *cli.App, cl *client.Client) (*model.PriceBook, error) {
	book, err := cl.Prices(ctx)
	if err != nil {
		return nil, err
	}

	for _, gpuType := range book.Unpriced {
		a.PrintNote("WARNING: GPU type %s has no price, so workspaces with a budget or spending limit can't use it",
			gpuType)
		a.PrintNote("To set one: berth admin price set gpu %s AMOUNT", model.ShellWord(gpuType))
	}
	return book, nil
}

// printUnusedWarning warns that a price matches no GPU, and lists the GPU types that the cluster has.
func printUnusedWarning(ctx context.Context, a *cli.App, cl *client.Client, gpuType string) error {
	types, err := gpuTypes(ctx, cl)
	if err != nil {
		return err
	}

	available := "the cluster has no GPUs"
	if len(types) > 0 {
		available = "available: " + strings.Join(types, ", ")
	}
	a.PrintNote("WARNING: no GPUs match type %s, so this price has no effect (%s)", gpuType, available)
	return nil
}

// parsePriceArgs parses the arguments that identify a price: the resource and, for a GPU, its type. wantRest is the
// number of arguments that the command expects after those, such as the amount. Those arguments are returned in rest.
func parsePriceArgs(c *cobra.Command, args []string, wantRest int) (p model.Price, rest []string, err error) {
	p.Resource = args[0]
	rest = args[1:]
	if p.Resource != "gpu" && p.Resource != "cpu" && p.Resource != "memory" {
		return p, nil, cli.Usagef("invalid resource %q: must be gpu, cpu or memory", p.Resource)
	}

	if p.Resource == "gpu" {
		if len(rest) == wantRest {
			return p, nil, cli.Usagef("missing GPU type, e.g. a100 or '*'")
		}
		p.GPUType = rest[0]
		rest = rest[1:]
	}

	if len(rest) > wantRest {
		return p, nil, cli.Usagef("unexpected argument %q", rest[wantRest]).
			Advise("Run `%s --help` for usage", c.CommandPath())
	}
	return p, rest, nil
}

func priceSetCommand(a *cli.App) *cobra.Command {
	var node string
	c := &cobra.Command{
		Use:   "set gpu TYPE|cpu|memory AMOUNT",
		Short: "Set a resource's hourly price in USD",
		Long: `Set the hourly price per GPU, per CPU or per GiB of memory. Active runs keep the prices
that they started with. If the resource was free, they pay for it from now on.

GPU type matching is flexible: a100, 'A100 80GB', 'RTX 4090', rtx4090 and 4090 all work. Use '*'
for any type. The longest match wins, and a node's price overrides the cluster-wide price.`,
		Example: `  berth admin price set gpu a100 2.50
  berth admin price set gpu 'RTX 4090' 0.40
  berth admin price set gpu '*' 1
  berth admin price set cpu 0.01
  berth admin price set memory 0.002 --node gpu-1`,
		// A GPU price takes three arguments, and the others take two. parsePriceArgs checks the exact count.
		Args:              cli.Args("gpu|cpu|memory", "AMOUNT", "[AMOUNT]"),
		ValidArgsFunction: completeResource(a),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			p, rest, err := parsePriceArgs(c, args, 1 /* wantRest */)
			if err != nil {
				return err
			}
			p.Amount, err = quantity.ParseUSD(rest[0])
			if err != nil {
				return cli.Usagef("invalid price: %v", err)
			}

			p.Node = node
			saved, err := cl.SetPrice(c.Context(), p)
			if err != nil {
				return err
			}

			book, err := readPriceBook(c.Context(), a, cl)
			if err != nil {
				return err
			}
			if slices.Contains(book.Unused, saved.GPUType) {
				if err := printUnusedWarning(c.Context(), a, cl, saved.GPUType); err != nil {
					return err
				}
			}

			n := cli.NewNameResolver(c.Context(), cl)
			return a.PrintResult(saved, priceName(saved), "price for %s%s set to %s/h",
				priceName(saved), nodeSuffix(n, saved), words.ExactMoney(saved.Amount))
		}),
	}

	addNodeFlag(c, &node)
	return c
}

func nodeSuffix(n *cli.NameResolver, p *model.Price) string {
	if p.Node == "" {
		return ""
	}
	return " on node " + n.Node(p.Node)
}

func addNodeFlag(c *cobra.Command, node *string) {
	c.Flags().StringVar(node, "node", "", "node the price applies to (default: all nodes)")
}

func priceRemoveCommand(a *cli.App) *cobra.Command {
	var node string
	c := &cobra.Command{
		Use:   "rm gpu TYPE|cpu|memory",
		Short: "Remove a price",
		Example: `  berth admin price rm gpu a100
  berth admin price rm memory --node gpu-1`,
		Args:              cli.Args("gpu|cpu|memory", "[TYPE]"),
		ValidArgsFunction: completeResource(a),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			p, _, err := parsePriceArgs(c, args, 0 /* wantRest */)
			if err != nil {
				return err
			}

			p.Node = node
			if err := cl.RemovePrice(c.Context(), p); err != nil {
				return err
			}

			// readPriceBook prints a warning if a GPU type is now left without a price.
			if _, err := readPriceBook(c.Context(), a, cl); err != nil {
				return err
			}

			n := cli.NewNameResolver(c.Context(), cl)
			return a.PrintDone(priceName(&p), "price for %s%s removed", priceName(&p), nodeSuffix(n, &p))
		}),
	}

	addNodeFlag(c, &node)
	return c
}

// completeResource completes the resource argument and, after "gpu", the cluster's GPU types.
func completeResource(a *cli.App) cobra.CompletionFunc {
	return func(c *cobra.Command, args []string, start string) ([]cobra.Completion, cobra.ShellCompDirective) {
		switch {
		case len(args) == 0:
			return []cobra.Completion{"gpu", "cpu", "memory"}, cobra.ShellCompDirectiveNoFileComp
		case len(args) == 1 && args[0] == "gpu":
			return a.Complete(gpuTypes)(c, args, start)
		}
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
}

// gpuTypes lists the types of the cluster's GPUs.
var gpuTypes = cli.Devices.All().Names(func(d *gpu.Device) string { return d.Type })
