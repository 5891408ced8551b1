package config

import (
	"errors"
	"fmt"
	"net/netip"

	"berth/metrics"
)

// Metrics opens /metrics to other hosts.
type Metrics struct {
	Listen     string `toml:"listen" help:"address for a Prometheus on another node, which gets /metrics only; empty: none"`
	TLSCert    string `toml:"tls_cert" help:"certificate for scrapes (PEM); empty: plain HTTP"`
	TLSKey     string `toml:"tls_key" help:"private key of the certificate (PEM)"`
	BearerFile string `toml:"bearer_file" help:"file with the token that a scrape must send; empty: no token"`
	DCGM       string `toml:"dcgm" help:"readings of GPUs also have the names of dcgm-exporter 4.8, 4.9, or both; for nodes without dcgm-exporter; empty: no"`
}

func (m *Metrics) validate() error {
	if !metrics.DCGMNames(m.DCGM).IsValid() {
		return fmt.Errorf("config: metrics.dcgm %q: want the version of dcgm-exporter whose names you use: 4.8 (or older), 4.9 (or newer) or both", m.DCGM)
	}
	if m.Listen == "" {
		if m.TLSCert != "" || m.TLSKey != "" || m.BearerFile != "" {
			return errors.New("config: metrics.tls_cert, tls_key and bearer_file need metrics.listen, such as 0.0.0.0:7182")
		}
		return nil
	}
	if _, err := netip.ParseAddrPort(m.Listen); err != nil {
		return fmt.Errorf("config: metrics.listen %q: want an address and a port, such as 0.0.0.0:7182: %w", m.Listen, err)
	}
	if (m.TLSCert == "") != (m.TLSKey == "") {
		return errors.New("config: metrics.tls_cert and metrics.tls_key need each other: set both or neither")
	}
	return nil
}
