# A three-node cluster. Build the image in the repository root (docker build -t lacewing:0.14.0 .), push it to a
# registry that Kubernetes can pull from, and set "image" below. Then run:
#
#   kubectl create secret generic lacewing --from-literal=cookie="$(openssl rand -hex 32)" --from-literal=password="$(openssl rand -hex 16)"
#   kubectl apply -f lacewing.yaml
#
# The cookie is the secret with which nodes authenticate each other. The password is the initial one of the admin user.
# Nodes discover each other through the headless Service. A node's identity is stored on its volume, so pods can
# change addresses and start in any order.
#
# With replication (docs/guides/replication.md), a volume must hold store.max_bytes once for each copy. Before the first
# apply, raise the storage request below to 30Gi for three copies, or set LACEWING_STORE__MAX_BYTES to 3GB.
#
# Kubernetes deletes an outdated pod even while another pod is down. That pod then stays Terminating, and its node keeps
# running, until it can stop without costing the quorum. To stop it anyway, run: kubectl delete pod NAME --now
#
# To scale up, raise replicas. The new nodes join automatically. To scale down, first make the node with the highest
# number leave, which moves its sessions to the other nodes:
#
#   kubectl exec lacewing-3 -- /lacewing ctl cluster leave
#   kubectl scale statefulset lacewing --replicas=3
#
# A node that is scaled away without leaving remains a member, and still counts when the quorum is calculated.
# Scaling never deletes a volume: --replicas=0 suspends the cluster, and a node that has left rejoins when it returns.
apiVersion: v1
kind: Service
metadata:
  name: lacewing-nodes
  labels: {app.kubernetes.io/name: lacewing}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # nodes have to find each other before they are ready
  selector: {app.kubernetes.io/name: lacewing}
  ports:
    - {name: cluster, port: 5370, targetPort: cluster}
---
apiVersion: v1
kind: Service
metadata:
  name: lacewing
  labels: {app.kubernetes.io/name: lacewing}
spec:
  selector: {app.kubernetes.io/name: lacewing}
  ports:
    - {name: mqtt, port: 1883, targetPort: mqtt}
    - {name: mqtts, port: 8883, targetPort: mqtts}
    - {name: ws, port: 8083, targetPort: ws}
    - {name: wss, port: 8084, targetPort: wss}
    - {name: api, port: 8080, targetPort: api}
    - {name: dashboard, port: 18083, targetPort: dashboard}
---
apiVersion: v1
kind: Service
metadata:
  name: lacewing-admin
  labels: {app.kubernetes.io/name: lacewing}
spec:
  publishNotReadyAddresses: true # no pod is ready without a quorum, when the console is needed most
  selector: {app.kubernetes.io/name: lacewing}
  ports:
    - {name: api, port: 8080, targetPort: api}
    - {name: dashboard, port: 18083, targetPort: dashboard}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: lacewing
  labels: {app.kubernetes.io/name: lacewing}
spec:
  maxUnavailable: 1 # preserves the quorum
  selector:
    matchLabels: {app.kubernetes.io/name: lacewing}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: lacewing
  labels: {app.kubernetes.io/name: lacewing}
spec:
  serviceName: lacewing-nodes
  replicas: 3
  podManagementPolicy: Parallel # no pod is ready until the cluster has formed
  persistentVolumeClaimRetentionPolicy: {whenScaled: Retain, whenDeleted: Retain}
  selector:
    matchLabels: {app.kubernetes.io/name: lacewing}
  template:
    metadata:
      labels: {app.kubernetes.io/name: lacewing}
    spec:
      terminationGracePeriodSeconds: 86460 # longer than cluster.stop_wait, node.stop_delay and node.shutdown_timeout together
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      affinity: # the scheduler ignores all spread constraints on Kubernetes nodes that have no zone label
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: lacewing}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: lacewing}
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: lacewing}
      containers:
        - name: lacewing
          image: lacewing:0.14.0
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: LACEWING_NODE__NAME, value: lacewing@$(POD_NAME).lacewing-nodes}
            - name: LACEWING_NODE__COOKIE
              valueFrom: {secretKeyRef: {name: lacewing, key: cookie}}
            - name: LACEWING_DASHBOARD__DEFAULT_USER__PASSWORD
              valueFrom: {secretKeyRef: {name: lacewing, key: password}}
            - {name: LACEWING_NODE__STOP_DELAY, value: 5s}
            - {name: LACEWING_CLUSTER__LISTEN, value: "5370"}
            - {name: LACEWING_CLUSTER__STOP_WAIT, value: 86400s}
            - {name: LACEWING_CLUSTER__DISCOVERY, value: dns}
            - {name: LACEWING_CLUSTER__DNS__NAME, value: lacewing-nodes}
            - {name: LACEWING_CLUSTER__DNS__EXPECT, value: "3"} # founding nodes; leave unchanged when scaling up
            - name: LACEWING_CLUSTER__REPLICATION__RACK # Kubernetes 1.35 and later copy this label from the pod's node
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
          ports:
            - {name: mqtt, containerPort: 1883}
            - {name: mqtts, containerPort: 8883}
            - {name: ws, containerPort: 8083}
            - {name: wss, containerPort: 8084}
            - {name: api, containerPort: 8080}
            - {name: dashboard, containerPort: 18083}
            - {name: cluster, containerPort: 5370}
          startupProbe: # loading a large store can take minutes
            httpGet: {path: /livez, port: api}
            periodSeconds: 2
            failureThreshold: 300
            terminationGracePeriodSeconds: 60
          livenessProbe:
            httpGet: {path: /livez, port: api}
            periodSeconds: 10
            timeoutSeconds: 5
            terminationGracePeriodSeconds: 60 # a node that hangs does not wait for its turn
          readinessProbe: # fails while the node rejects persistent clients; /readyz/changes checks the metadata
            httpGet: {path: /readyz, port: api}
            periodSeconds: 5
          resources:
            requests: {cpu: 500m, memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi} # more than store.max_bytes times the number of copies; see above
