package node

import (
	"os"
	"path/filepath"
)

// announceFiles logs the configuration file and the ACL file in use, and warns about files in
// the working directory that an operator may wrongly believe to be in use.
func (n *Node) announceFiles() {
	say, file := n.logging.always, n.base.Load().File()
	switch _, err := os.Stat(file); {
	case file == "":
		say.Info("no configuration file: using defaults, environment variables and flags")
	case err != nil: // only the files around an EMQ main file were mounted
		say.Info("configuration files loaded", "dir", absolute(filepath.Dir(file)))
	default:
		say.Info("configuration file loaded", "file", absolute(file))
	}
	n.logACL()
	for _, name := range []string{"lacewing.conf", "etc/lacewing.conf"} {
		if isUnused(name, file) {
			say.Warn("configuration file is not in use: pass it with --config", "file", absolute(name))
		}
	}
	for _, name := range []string{"acl.conf", defaultACLFile} {
		if isUnused(name, n.acl.current.Load().file) {
			say.Warn("ACL file is not in use: name it in "+aclKey, "file", absolute(name))
		}
	}
}

// isUnused reports whether the named file exists and is another file than the one in use.
func isUnused(name, inUse string) bool {
	found, err := os.Stat(name)
	if err != nil {
		return false
	}
	used, err := os.Stat(inUse)
	return err != nil || !os.SameFile(found, used)
}

// absolute returns a path for messages, whose reader may not know the node's working directory.
func absolute(name string) string {
	if path, err := filepath.Abs(name); err == nil {
		return path
	}
	return name
}
