package host

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"syscall"
)

// ExplainSandbox adds the likely cause to a file error of a node that systemd has started.
func ExplainSandbox(err error) error {
	switch {
	case os.Getenv("INVOCATION_ID") == "":
	case errors.Is(err, syscall.EROFS):
		return fmt.Errorf("%w; the systemd unit can write only to /var/lib/lacewing: to allow another directory, set ReadWritePaths with systemctl edit lacewing", err)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w; check that the service's user has access, and that the path is not in /home or /root, which the systemd unit hides (ProtectHome)", err)
	}
	return err
}

// A Service is the systemd service that the packages install.
type Service struct {
	User *user.User
	// Customized means that the administrator has changed the unit, so its user and its sandbox may differ.
	Customized bool
}

// PackagedService returns the service if it reads the given configuration file, and otherwise nil.
func PackagedService(configFile string) *Service {
	if path, _ := filepath.Abs(configFile); path != "/etc/lacewing/lacewing.conf" {
		return nil
	}
	account, err := user.Lookup("lacewing")
	if _, noSystemd := os.Stat("/run/systemd/system"); err != nil || noSystemd != nil {
		return nil
	}
	changes, _ := filepath.Glob("/etc/systemd/system/lacewing.service*") // the pattern is valid
	return &Service{User: account, Customized: len(changes) > 0}
}

// hiddenDirs are the directories that the unit hides, and the setting that hides each.
var hiddenDirs = map[string]string{
	"/home": "ProtectHome", "/root": "ProtectHome", "/run/user": "ProtectHome", "/tmp": "PrivateTmp", "/var/tmp": "PrivateTmp",
}

// CheckFile returns an error if the service cannot read a file that exists.
func (s *Service) CheckFile(path string) error {
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	target, err := filepath.EvalSymlinks(path)
	if err != nil {
		return nil // the code that reads the file decides whether it must exist
	}
	for dir, setting := range hiddenDirs {
		if strings.HasPrefix(path, dir+"/") || strings.HasPrefix(target, dir+"/") {
			return fmt.Errorf("the service cannot read %s, because its systemd unit hides %s (%s); move the file to /etc/lacewing", path, dir, setting)
		}
	}
	if err := openAs(s.User, path); errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("the service's user %s cannot read %s; give it access to the file and to the directories above it", s.User.Username, path)
	}
	return nil
}
