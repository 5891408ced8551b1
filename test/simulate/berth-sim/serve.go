package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"berth/cmd/berth/cli"
	"berth/test/simulate"
)

func serveCommand(a *cli.App) *cobra.Command {
	var listen string
	c := &cobra.Command{
		Use:   "serve --listen ADDRESS",
		Short: "Answer placement requests over HTTP, for an external checker",
		Long: `Keeps a described cluster in memory and places requests on it with berth's scheduler. Each
request and each response is one JSON object:

  POST /reset    {"nodes":[{"node":"n1","cpu_milli":64000,"memory_mib":262144,"gpus":8,"model":"A100"}]}
  POST /place    {"seq":1,"cpu_milli":8000,"memory_mib":32768,"num_gpu":1,"gpu_milli":500,"gpu_spec":"A100|H100"}
                 returns {"seq":1,"node":"n1","gpus":[0]}; node is "" if the request doesn't fit
  POST /release  {"seq":1}

gpu_milli is in thousandths of each GPU; less than 1000 is possible for a single GPU only.
Invalid requests get status 400 and {"error":"…"}. There is no access control: listen on a
loopback address.`,
		Example:           `  berth-sim serve --listen 127.0.0.1:8099`,
		Args:              cli.Args(),
		ValidArgsFunction: cobra.NoFileCompletions,
	}

	c.Flags().StringVar(&listen, "listen", "127.0.0.1:8099", "address and port")
	c.RunE = func(c *cobra.Command, _ []string) error {
		l, err := net.Listen("tcp", listen)
		if err != nil {
			return fmt.Errorf("--listen %s: %w", listen, err)
		}
		a.PrintNote("listening on http://%s", l.Addr())

		s := &http.Server{Handler: simulate.NewServer().Handler(), ReadHeaderTimeout: 10 * time.Second}
		stop := context.AfterFunc(c.Context(), func() { _ = s.Close() }) // the process is exiting anyway
		defer stop()

		if err := s.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			return fmt.Errorf("serve on %s: %w", l.Addr(), err)
		}
		return nil
	}
	return c
}
