# A three-broker cluster. Clients in the same namespace connect to leat:9092. See install.md.
apiVersion: v1
kind: Service
metadata:
  name: leat
  labels: {app: leat}
spec:
  clusterIP: None # gives each pod its own DNS name, such as leat-1.leat
  publishNotReadyAddresses: true # brokers must find each other before they can become ready
  selector: {app: leat}
  ports:
    - {name: clients, port: 9092}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: leat
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: leat}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: leat
  labels: {app: leat}
spec:
  serviceName: leat
  replicas: 3
  ordinals: {start: 1} # pod leat-1 is node 1
  podManagementPolicy: Parallel # the cluster forms only once all three pods are running
  minReadySeconds: 30 # during an upgrade, replicas catch up before the next broker stops
  selector:
    matchLabels: {app: leat}
  template:
    metadata:
      labels: {app: leat}
    spec:
      terminationGracePeriodSeconds: 60 # a broker stops within 30 seconds
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: leat}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: leat}
      containers:
        - name: broker
          image: YOUR-REGISTRY/leat:v0.3.0 # install.md shows how to build it
          args:
            - broker
            - --config=/etc/leat/broker.properties
            - --node-id=$(NODE_ID)
            - --data-dir=/data/leat
            - --listen=0.0.0.0:9092
            - --advertise=$(POD_NAME).leat.$(NAMESPACE).svc:9092
            - --admin=0.0.0.0:9644
            - --gossip=$(POD_IP):7946
            - --join=leat-1.leat:7946,leat-2.leat:7946,leat-3.leat:7946
            - --bootstrap-expect=3
            - --set=broker.rack=$(ZONE)
            - --set=inter.node.listener=$(POD_IP):9093
            - --set=gossip.encryption.key.file=/etc/leat/gossip.key # reloaded when the secret changes
          env:
            - {name: NODE_ID, valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            # Kubernetes 1.35 and later copy this label from the node. Without the label, the broker has no rack and logs a warning.
            - {name: ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
          ports:
            - {name: clients, containerPort: 9092}
            - {name: nodes, containerPort: 9093}
            - {name: gossip, containerPort: 7946}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
            - {name: admin, containerPort: 9644}
          # There is no liveness probe, because a broker exits on fatal errors. After a failed sync, it deliberately stays up
          # with its partitions offline, so that you can check the disk before restarting it.
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 5
          resources:
            requests: {cpu: "1", memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/leat, readOnly: true}
      volumes:
        - name: config
          secret: {secretName: leat, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
