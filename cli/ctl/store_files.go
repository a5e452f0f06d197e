package ctl

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/badblock"
	"github.com/lacewing-mqtt/lacewing/internal/certfile"
	"github.com/lacewing-mqtt/lacewing/node"
)

// This file checks the files of a data directory that belong neither to a store nor to the metadata.

var (
	// skippedFiles have a check of their own, are rewritten by every start that cannot read them, or are left over from earlier damage.
	skippedFiles = []string{
		"store", "replicas", "raft", "raft.*", "format", "node_id", "seal.key", "access-stamp", "translated", "lost+found", "store.originals",
		"restrictions.variables", "credentials.configured", "upgrade.json", "*.damaged*", "*/*.damaged",
	}
	// expendableFiles are those without which a node starts, and admits nobody whom it would reject otherwise.
	expendableFiles = []string{
		"lock", "store.lock", "store.home", "store.limit", "cookie", "created", "ways", "loading", "ctl.json", "sources", "clock-lag", "incidents.json",
		"history*", "audit.pending", "certs/cert.pem", "certs/key.pem", "certs/cert-rsa.pem", "certs/key-rsa.pem",
	}
)

func matchesAny(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		matches, _ := filepath.Match(filepath.FromSlash(pattern), name) // the patterns are valid
		return matches
	})
}

// fileDamage is a damaged file.
type fileDamage struct {
	Name       string // in the data directory
	Problem    string
	Expendable bool // a repair sets it aside
	SetAside   bool
}

// checkOtherFiles finds unreadable blocks, and self-signed certificates that cannot be loaded.
func checkOtherFiles(dir string) (found []fileDamage, err error) {
	err = fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		name = filepath.FromSlash(name)
		switch skipped := matchesAny(skippedFiles, name); {
		case skipped && e.IsDir():
			return fs.SkipDir
		case name != "." && errors.Is(err, fs.ErrPermission): // a directory of another program
			return fs.SkipDir
		case skipped || err != nil || !e.Type().IsRegular():
			return err
		}
		path, expendable := filepath.Join(dir, name), matchesAny(expendableFiles, name)
		problem := badblock.Check(path)
		if errors.Is(problem, badblock.ErrDamaged) {
			problem = badblock.ErrDamaged
		} else if problem != nil {
			return problem
		} else if expendable && strings.HasSuffix(name, ".pem") {
			problem = checkSelfSigned(path)
		}
		if problem != nil {
			found = append(found, fileDamage{Name: name, Problem: problem.Error(), Expendable: expendable})
		}
		return nil
	})
	return found, err
}

// checkSelfSigned loads one file of a pair. It ignores the key of a pair that the operator has supplied.
func checkSelfSigned(path string) error {
	dir, name := filepath.Split(path)
	cert := filepath.Join(dir, strings.Replace(name, "key", "cert", 1))
	chain, err := certfile.LoadAuthorities(cert)
	switch {
	case path == cert:
		return err
	case err != nil: // the next start uses the key for a new certificate
		return checkKeyFile(path)
	case chain[0].Issuer.CommonName != node.SelfSignedName:
		return nil
	}
	_, err = certfile.LoadPairs(cert, path, "")
	return err
}

// checkKeyFile loads a private key. It ignores one that needs a password, which the operator must have supplied.
func checkKeyFile(path string) error {
	content, err := os.ReadFile(path)
	if err == nil && !strings.Contains(string(content), "ENCRYPTED") {
		_, err = certfile.LoadKeys(path)
	}
	return err
}

// setAsideFiles renames the expendable files, so that the next start replaces them.
func setAsideFiles(dir string, files []fileDamage) error {
	for i, f := range files {
		if path := filepath.Join(dir, f.Name); f.Expendable {
			if err := os.Rename(path, path+".damaged"); err != nil {
				return err
			}
			files[i].SetAside = true
		}
	}
	return nil
}
