package config

import (
	"errors"
	"fmt"
	"net/netip"

	"berth/metrics"
)

// Metrics configures serving /metrics to other machines.
type Metrics struct {
	Listen     string `toml:"listen" help:"listen address for remote Prometheus scrapes; serves only /metrics (empty to disable)"`
	TLSCert    string `toml:"tls_cert" help:"TLS certificate for the metrics listener (PEM); if empty, plain HTTP is used"`
	TLSKey     string `toml:"tls_key" help:"private key for the certificate (PEM)"`
	BearerFile string `toml:"bearer_file" help:"file with the bearer token that scrapers must send (default: no authentication)"`
	DCGM       string `toml:"dcgm" help:"also export GPU metrics under the names used by this dcgm-exporter version: 4.8, 4.9 or both (for nodes without dcgm-exporter)"`
}

func (m *Metrics) validate() error {
	if !metrics.DCGMNames(m.DCGM).IsValid() {
		return fmt.Errorf(
			"config: metrics.dcgm must be 4.8 (for dcgm-exporter 4.8 or earlier), 4.9 (for 4.9 or later) or both (got %q)",
			m.DCGM)
	}

	if m.Listen == "" {
		if m.TLSCert != "" || m.TLSKey != "" || m.BearerFile != "" {
			return errors.New(
				"config: metrics.tls_cert, tls_key and bearer_file require metrics.listen, e.g. 0.0.0.0:7182")
		}
		return nil
	}

	if _, err := netip.ParseAddrPort(m.Listen); err != nil {
		return fmt.Errorf("config: metrics.listen must be IP:PORT, e.g. 0.0.0.0:7182 (got %q): %w", m.Listen, err)
	}
	if (m.TLSCert == "") != (m.TLSKey == "") {
		return errors.New("config: metrics.tls_cert and metrics.tls_key must be set together")
	}
	return nil
}
