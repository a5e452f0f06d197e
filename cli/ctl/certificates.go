package ctl

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
)

func (s *session) certificatesCommand() *cobra.Command {
	list := leaf("certificates", "List the server certificates, with their expiry and next renewal", func(cmd *cobra.Command, _ []string) error {
		all, err := apiclient.Fetch[lacewing.ServerCertificates](s.Lacewing.ListCertificates(cmd.Context()))
		if err != nil {
			return err
		}
		p := s.table(cmd, "no listener uses TLS", "NODE", "LISTENER", "NAMES", "ISSUER", "EXPIRES", "NEXT RENEWAL")
		for _, c := range all.Value.Items {
			if err := p.row(c, c.Node, c.Listener, strings.Join(c.Names, ","), c.Issuer, localTime(&c.NotAfter), localTime(c.NextRenewal)); err != nil {
				return err
			}
		}
		return p.end()
	})
	var revoke bool
	replace := leaf("replace", "Replace the automatic certificates and their keys now", func(cmd *cobra.Command, _ []string) error {
		if err := apiclient.Do(s.Control.ReplaceCertificates(cmd.Context(), &nodeapi.ReplaceCertificatesParams{Revoke: &revoke})); err != nil {
			return err
		}
		if revoke {
			return s.report(cmd, "revoked the certificates, and obtained new ones with new keys")
		}
		return s.report(cmd, "obtained new certificates with new keys")
	})
	replace.Flags().BoolVar(&revoke, "revoke", false, "revoke the current certificates first, because their keys have leaked")
	list.AddCommand(replace)
	return list
}
