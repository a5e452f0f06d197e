package ctl

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

func (s *session) storeCommand() *cobra.Command {
	check := leaf("check", "Check the store, the metadata and the copies of a stopped node for damage", func(cmd *cobra.Command, _ []string) error {
		return s.offlineStore(cmd, checkDataDir)
	})
	repair := leaf("repair", "Repair the damaged store of a stopped node", func(cmd *cobra.Command, _ []string) error {
		return s.offlineStore(cmd, func(dir string) (r dataReport, err error) {
			r.Report, err = store.Repair(filepath.Join(dir, node.StoreDir))
			return r, err
		})
	})
	for _, c := range []*cobra.Command{check, repair} {
		c.Annotations = map[string]string{offline: "yes"}
	}
	return group("store", "Inspect and repair the on-disk store of sessions and messages",
		leaf("status", "Show the store's durability, size and write latency", s.storeStatus), check, repair)
}

func (s *session) storeStatus(cmd *cobra.Command, _ []string) error {
	a, err := apiclient.Fetch[nodeapi.StoreStatus](s.Control.StoreStatus(cmd.Context()))
	return s.show(cmd, a.Raw, err, func() error {
		v, w := a.Value, cmd.OutOrStdout()
		fmt.Fprintf(w, "durability      %s: %s\n", v.Durability, v.Promise)
		if v.Error != nil {
			fmt.Fprintf(w, "write error     %s\n", *v.Error)
		}
		limit := "no limit"
		if v.MaxBytes > 0 {
			limit = formatSize(v.MaxBytes)
		}
		fmt.Fprintf(w, "on disk         %s (limit %s), of which at most %s is in use\n", formatSize(v.Bytes), limit, formatSize(min(v.LiveBytes, v.Bytes)))
		fmt.Fprintf(w, "journal         %s in %s\n", formatSize(v.Bytes-orZero(v.PageBytes)), count(v.Segments, "file"))
		if v.PageBytes != nil { // older releases do not report these
			fmt.Fprintf(w, "long queues     %s in page files\n", formatSize(*v.PageBytes))
			fmt.Fprintf(w, "also on disk    %s reserved for future writes, %s in copies of other nodes' stores\n", formatSize(orZero(v.ReservedBytes)), formatSize(orZero(v.CopiesBytes)))
		}
		fmt.Fprintf(w, "committed       %d changes in %d batches, %s; %s rewritten\n", v.Changes, v.Commits, formatSize(v.CommittedBytes), formatSize(v.RewrittenBytes))
		fmt.Fprintf(w, "batch size      p50 %.0f, p99 %.0f changes\n", v.GroupP50, v.GroupP99)
		seconds := func(x float64) time.Duration { return time.Duration(x * float64(time.Second)).Round(time.Microsecond) }
		fmt.Fprintf(w, "commit latency  p50 %s, p99 %s\n", seconds(v.CommitP50Seconds), seconds(v.CommitP99Seconds))
		mean := time.Duration(0)
		if v.Syncs > 0 {
			mean = seconds(v.SyncSeconds / float64(v.Syncs))
		}
		_, err = fmt.Fprintf(w, "syncs           %d, %s on average; %d I/O errors\n", v.Syncs, mean, v.Faults)
		return err
	})
}

// formatSize formats a number of bytes with a suitable unit.
func formatSize(n int64) string {
	switch {
	case n >= 10<<30:
		return fmt.Sprintf("%d GB", n>>30)
	case n >= 10<<20:
		return fmt.Sprintf("%d MB", n>>20)
	case n >= 10<<10:
		return fmt.Sprintf("%d KB", n>>10)
	}
	return fmt.Sprintf("%d B", n)
}

// errDamaged makes a check that found damage exit with an error.
var errDamaged = errors.New("the store is damaged; to repair it, run: lacewing ctl store repair")

// dataReport is the result of a check or a repair. A repair concerns only the node's own store.
type dataReport struct {
	*store.Report
	Metadata *raftstore.CheckReport `json:",omitempty"`
	Copies   []copyReport           `json:",omitempty"`
}

// copyReport describes the copy of another node's store.
type copyReport struct {
	Dir          string
	Bytes        int64
	MissingPages int // page files; a copy that was behind gets them from the others
	Damage       []string
}

func checkDataDir(dir string) (r dataReport, err error) {
	if r.Report, err = store.Check(filepath.Join(dir, node.StoreDir)); err != nil {
		return r, err
	}
	if r.Metadata, err = raftstore.Check(dir); err != nil {
		return r, err
	}
	copies, err := cluster.CopyDirs(dir)
	if err != nil {
		return r, err
	}
	for _, path := range copies {
		found, err := store.Check(path)
		if err != nil {
			return r, err
		}
		c := copyReport{Dir: path, Bytes: found.Bytes}
		for _, d := range found.Damage {
			if _, err := os.Stat(filepath.Join(path, d.File)); errors.Is(err, fs.ErrNotExist) && filepath.Ext(d.File) == ".page" {
				c.MissingPages++
			} else {
				c.Damage = append(c.Damage, d.String())
			}
		}
		r.Copies = append(r.Copies, c)
	}
	return r, nil
}

// offlineStore runs a check or a repair and prints its report.
func (s *session) offlineStore(cmd *cobra.Command, run func(dir string) (dataReport, error)) error {
	if s.where.URL != "" {
		return errors.New("this command works on local files, so it does not support --url; use --data-dir")
	}
	dir, err := s.where.Dir()
	if err != nil {
		return err
	}
	r, err := run(dir)
	if errors.Is(err, store.ErrInUse) || errors.Is(err, raftstore.ErrInUse) {
		return fmt.Errorf("a node is running in the data directory %s; stop it first", dir)
	}
	if err != nil {
		return err
	}
	if s.json {
		text, err := json.Marshal(r)
		if err != nil {
			return err
		}
		err = printJSON(cmd.OutOrStdout(), text)
		return errors.Join(err, damageError(r))
	}
	if err := printReport(cmd.OutOrStdout(), r); err != nil {
		return err
	}
	return damageError(r)
}

// damageError says what to do about the damage that is left, or returns nil.
func damageError(r dataReport) error {
	var errs []error
	switch {
	case len(r.Damage) == 0 || r.Saved != "":
	case r.Replicated:
		errs = append(errs, errors.New("the store is damaged; it is replicated, so start the node, and its sessions are restored from the other copies"))
	default:
		errs = append(errs, errDamaged)
	}
	if r.Metadata != nil && len(r.Metadata.Damage) > 0 {
		errs = append(errs, errors.New("the metadata is damaged; if the node does not start, use an empty data directory, and let it rejoin its cluster or restore a backup"))
	}
	if slices.ContainsFunc(r.Copies, func(c copyReport) bool { return len(c.Damage) > 0 }) {
		errs = append(errs, errors.New("a copy of another node's store is damaged; start the node, and the copy is replaced from the others"))
	}
	return errors.Join(errs...)
}

func printReport(w io.Writer, r dataReport) error {
	for _, f := range r.Files {
		note := ""
		if f.Leftover {
			note = ", no longer needed"
		}
		fmt.Fprintf(w, "%s  %s, %d batches, %d changes%s\n", f.Name, formatSize(f.Used), f.Groups, f.Records, note)
	}
	fmt.Fprintf(w, "sessions %d, subscriptions %d, deliveries %d, QoS 2 identifiers %d, messages %d, retained %d, delayed %d\n",
		r.Sessions, r.Subscriptions, r.Deliveries, r.Releases, r.Messages, r.Retained, r.Delayed)
	if r.PageFiles > 0 {
		fmt.Fprintf(w, "%d more deliveries are in %d page files of %s\n", r.Paged, r.PageFiles, formatSize(r.PageBytes))
	}
	if errors.Is(r.Flaw, store.ErrBitFlipped) {
		fmt.Fprintln(w, "one of the last writes has a flipped bit, which the next start corrects; check the disk")
	}
	if errors.Is(r.Flaw, store.ErrEndDamaged) {
		fmt.Fprintf(w, "the last %d bytes are damaged and may have been acknowledged; the next start discards them; check the disk\n", r.Torn)
	} else if r.Torn > 0 {
		fmt.Fprintf(w, "the last %d bytes are an incomplete write from when the node stopped; nothing in them was acknowledged\n", r.Torn)
	}
	for _, d := range r.Damage {
		fmt.Fprintf(w, "damaged: %s\n", d)
	}
	if m := r.Metadata; m != nil {
		fmt.Fprintf(w, "metadata: snapshots %d, log entries %d\n", m.Snapshots, m.Entries)
		for _, d := range m.Damage {
			fmt.Fprintf(w, "damaged: %s\n", d)
		}
	}
	for _, c := range r.Copies {
		name := filepath.Base(c.Dir)
		fmt.Fprintf(w, "copy %s: %s\n", name, formatSize(c.Bytes))
		if c.MissingPages > 0 {
			fmt.Fprintf(w, "it lacks %s, which it gets from the other copies\n", count(c.MissingPages, "page file"))
		}
		for _, d := range c.Damage {
			fmt.Fprintf(w, "damaged: %s: %s\n", name, d)
		}
	}
	var err error
	switch {
	case r.Saved != "":
		_, err = fmt.Fprintf(w, "repaired; the original files are in %s\n", r.Saved)
	case damageError(r) == nil:
		_, err = fmt.Fprintln(w, "no damage")
	}
	return err
}
