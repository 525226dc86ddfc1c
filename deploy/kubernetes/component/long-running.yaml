# What workloads other than Jobs get on top of workload.yaml.
apiVersion: apps/v1
kind: Deployment
metadata: {name: any}
spec:
  template:
    spec:
      initContainers:
        - name: tidegate
          # A hung sidecar cannot drain, so the kubelet should not wait for the pod's whole grace period.
          # A sidecar that is only starved still has time to forward what it has read.
          livenessProbe: {terminationGracePeriodSeconds: 10}
