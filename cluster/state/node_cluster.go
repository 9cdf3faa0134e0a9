package state

import (
	"crypto/sha256"
	"math"
	"strconv"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

const (
	maxCACertBytes             = 64 << 10              // maximum size of the CA certificate in bytes
	maxCAKeyBytes              = 16 << 10              // maximum size of the sealed CA key in bytes
	maxJoinTokens              = 256                   // maximum number of stored join tokens
	maxJoinTokenLifetimeMillis = 30 * 24 * 3600 * 1000 // maximum lifetime of a join token in milliseconds
)

// Cluster is the data that all members of a cluster share.
type Cluster struct {
	ID     string `json:"id"`
	CACert []byte `json:"ca_cert"` // PEM
	CAKey  []byte `json:"ca_key"`  // sealed with the cluster key
	Level  uint32 `json:"level"`   // feature level in effect; every member's build supports it
}

// joinToken is a stored join token. It stays until it expires, even if it was used, so
// that a used token and an unknown one give different errors.
type joinToken struct {
	command.CreateJoinToken
	UsedBy string `json:"used_by,omitempty"` // node that joined with the token
}

// initCluster creates the cluster with its first node. It assigns all tenants to that
// node and makes it the only voter of their journals.
func (t *tx) initCluster(cmd *command.InitCluster) (n command.Node, err error) {
	if t.cluster != nil {
		return n, bulkhead.NewError(bulkhead.CodeClusterExists, "This node is already in a cluster.")
	}
	n = newNode(cmd.Node, t.nowMillis)
	c := Cluster{ID: cmd.ID, CACert: cmd.CACert, CAKey: cmd.CAKey, Level: n.Level}
	if err := checkCluster(&c); err != nil {
		return n, err
	}
	if err := checkNode(&n); err != nil {
		return n, err
	}
	t.cluster = &c
	t.putNode(&n)
	only := []command.Replica{{Node: n.ID, DiskID: n.DiskID}}
	for _, id := range t.Tenants() {
		rec, _ := t.tenants.get(string(id))
		next := *rec
		next.Assigned, next.Voters = n.ID, only
		t.storeTenantKeepingRev(id, &next)
	}
	return n, nil
}

func checkCluster(c *Cluster) error {
	switch {
	case !bulkhead.ValidName(c.ID):
		return invalidCommandError("id", "The cluster ID must have 1 to 63 characters of a-z, 0-9 and inner hyphens.")
	case len(c.CACert) == 0 || len(c.CACert) > maxCACertBytes:
		return invalidCommandError("ca_cert", "The CA certificate must have 1 to 65536 bytes.")
	case len(c.CAKey) == 0 || len(c.CAKey) > maxCAKeyBytes:
		return invalidCommandError("ca_key", "The sealed CA key must have 1 to 16384 bytes.")
	}
	return nil
}

func noClusterError() error {
	return bulkhead.CodeNoCluster.Errorf("The cluster has not been initialized yet.")
}

// createJoinToken stores a join token and deletes the expired ones.
func (t *tx) createJoinToken(cmd *command.CreateJoinToken) error {
	token := joinToken{CreateJoinToken: *cmd}
	if err := checkJoinToken(&token); err != nil {
		return err
	}
	if cmd.ExpiresAt <= t.nowMillis || cmd.ExpiresAt > t.nowMillis+maxJoinTokenLifetimeMillis {
		return invalidCommandError("expires_at", "A join token must expire in the future and within 30 days.")
	}
	kept := t.joinTokens
	t.joinTokens.scan("", func(id string, old *joinToken) bool {
		if old.ExpiresAt <= t.nowMillis {
			kept = kept.del(id)
		}
		return true
	})
	if _, ok := kept.get(cmd.ID); ok {
		return bulkhead.NewError(bulkhead.CodeTokenExists, "A join token with this ID already exists.")
	}
	if kept.len() >= maxJoinTokens {
		return bulkhead.NewError(bulkhead.CodeTooManyTokens, "The limit of 256 join tokens is reached. Wait until one expires.")
	}
	t.joinTokens = kept.put(cmd.ID, &token)
	return nil
}

func checkJoinToken(token *joinToken) error {
	switch {
	case !validRandomID(token.ID):
		return invalidCommandError("id", "The ID of a join token must have 1 to 64 printable ASCII characters.")
	case len(token.Key) != sha256.Size:
		return invalidCommandError("key", "A join token must be given as a 32-byte SHA-256 hash.")
	case token.ExpiresAt < 0:
		return invalidCommandError("expires_at", "Times must not be negative.")
	}
	return nil
}

// usableJoinToken returns a join token that is neither used nor expired, or an error.
func (t *tx) usableJoinToken(id string) (*joinToken, error) {
	token, ok := t.joinTokens.get(id)
	switch {
	case !ok:
		return nil, bulkhead.CodeTokenUnknown.Errorf("The join token is not valid.")
	case token.UsedBy != "":
		return nil, bulkhead.CodeTokenUsed.Errorf("The join token has already been used.")
	case token.ExpiresAt <= t.nowMillis:
		return nil, bulkhead.CodeTokenExpired.Errorf("The join token has expired.")
	}
	return token, nil
}

// setFeatureLevel raises the cluster's feature level. It returns an error if a member's build does not
// support the new level.
func (t *tx) setFeatureLevel(cmd *command.SetLevel) error {
	if cmd.Level == t.cluster.Level {
		return nil
	}
	if cmd.Level < t.cluster.Level {
		return bulkhead.NewError(bulkhead.CodeLevelLowered,
			"The feature level is "+formatFeatureLevel(t.cluster.Level)+" and cannot be lowered.")
	}
	lowest, behind := uint32(math.MaxUint32), ""
	t.nodes.scan("", func(id string, n *command.Node) bool {
		if n.Level < lowest {
			lowest, behind = n.Level, id
		}
		return true
	})
	if lowest < cmd.Level {
		return bulkhead.NewError(bulkhead.CodeLevelUnsupported,
			"The build of node "+quoteTruncated(behind)+" supports only feature level "+formatFeatureLevel(lowest)+".")
	}
	c := *t.cluster
	c.Level = cmd.Level
	t.cluster = &c
	t.nodeListRevision = t.appliedIndex
	return nil
}

// checkFeatureLevel returns an error if the cluster's feature level is above supported, the highest level
// that a node's build supports.
func (t *tx) checkFeatureLevel(supported uint32) error {
	if supported >= t.cluster.Level {
		return nil
	}
	return bulkhead.NewError(bulkhead.CodeBuildTooOld,
		"The cluster is at feature level "+formatFeatureLevel(t.cluster.Level)+
			", but this build supports only level "+formatFeatureLevel(supported)+". Upgrade the node.")
}

func formatFeatureLevel(n uint32) string { return strconv.FormatUint(uint64(n), 10) }
