# A cluster of three primaries with a replica each, which autopilot forms. The Helm chart adds TLS,
# a third copy and safe scaling. docs/guides/kubernetes.md describes both.
#
#   kubectl create secret generic tessera --from-literal=password=... --from-literal=bus-secret=...
#   kubectl apply -f tessera.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: tessera
  labels: {app: tessera}
data:
  tessera.conf: |
    dir /data
    port 6379
    metrics-port 9121
    cluster-enabled yes
    cluster-config-file nodes.conf
    cluster-preferred-endpoint-type ip
    # All pods may come back with new addresses at once: this name leads to them.
    cluster-seeds tessera-nodes:6379
    appendonly yes
    save ""
    # To survive a power loss on all machines, uncomment this line and restart the pods.
    # appendfsync always
    # Beyond this, writes are refused; beyond the pod's limit, the pod is killed. Change them
    # together: the difference is for buffers, fragmentation and full resyncs. The volumes need
    # five times this size.
    maxmemory 640mb
    # A node that is told to end hands its slots over to a replica first. This takes the place of a
    # preStop hook, and is done for every reason for which a pod ends.
    shutdown-on-sigterm failover
    shutdown-timeout 30
---
# The names of the pods. Nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: tessera-nodes
  labels: {app: tessera}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: tessera}
  ports:
    - {name: redis, port: 6379}
    - {name: bus, port: 16379}
---
# Cluster clients begin at port 6379. All other clients use the proxy port.
apiVersion: v1
kind: Service
metadata:
  name: tessera
  labels: {app: tessera}
spec:
  selector: {app: tessera}
  ports:
    - {name: redis, port: 6379}
    - {name: proxy, port: 6380, targetPort: proxy}
---
# A drain takes one node at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: tessera
  labels: {app: tessera}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app: tessera}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: tessera
  labels: {app: tessera}
spec:
  serviceName: tessera-nodes
  replicas: 6
  # No node is ready before all are there.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: tessera}
  template:
    metadata:
      labels: {app: tessera}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9121"
    spec:
      automountServiceAccountToken: false
      # Covers shutdown-timeout, and leaves time for the disk.
      terminationGracePeriodSeconds: 120
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: tessera}
      containers:
        - name: tessera
          image: tessera:0.5.0
          args:
            - server
            - /etc/tessera/tessera.conf
            - --cluster-announce-ip
            - $(POD_IP)
            - --cluster-host-id
            - $(NODE_NAME)
            - --availability-zone
            - $(ZONE)
            # These two are not in the ConfigMap, which older pods still read during an upgrade.
            - --cluster-autopilot
            - "yes"
            - --proxy-port
            - "6380"
            - --from-env
            - requirepass=PASSWORD
            - --from-env
            - primaryauth=PASSWORD
            - --from-env
            - cluster-bus-secret=BUS_SECRET
          env:
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: PASSWORD
              valueFrom: {secretKeyRef: {name: tessera, key: password}}
            - name: BUS_SECRET
              valueFrom: {secretKeyRef: {name: tessera, key: bus-secret}}
          ports:
            - {name: redis, containerPort: 6379}
            - {name: proxy, containerPort: 6380}
            - {name: bus, containerPort: 16379}
            - {name: metrics, containerPort: 9121}
          startupProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 2
            failureThreshold: 30
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            failureThreshold: 2
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: 500m, memory: 1Gi}
            limits: {memory: 1Gi}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/tessera, readOnly: true}
      volumes:
        - name: config
          configMap: {name: tessera}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 4Gi}
