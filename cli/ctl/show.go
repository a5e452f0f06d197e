package ctl

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/spf13/cobra"
)

// printSingleRow prints the fields of the only row in a list response. notFound is the error text for an empty list.
func (s *session) printSingleRow(cmd *cobra.Command, raw json.RawMessage, rows int, err error, notFound string) error {
	switch {
	case err != nil:
		return err
	case rows == 0:
		return errors.New(notFound)
	case s.json:
		return printJSON(cmd.OutOrStdout(), raw)
	}
	var list []map[string]any
	if err := json.Unmarshal(raw, &list); err != nil {
		return fmt.Errorf("invalid response from the node: %w", err)
	}
	return s.printFields(cmd, list[0])
}

// printFields prints the fields of a JSON object, one per line.
func (s *session) printFields(cmd *cobra.Command, object map[string]any) error {
	p := s.printer(cmd)
	for _, name := range slices.Sorted(maps.Keys(object)) {
		v := object[name]
		if f, ok := v.(float64); ok && f == float64(int64(f)) {
			v = int64(f)
		}
		if err := p.row(nil, name, text(v)); err != nil {
			return err
		}
	}
	return p.end()
}
