# In the form that `nvidia-ctk cdi generate` writes, for the imitation of a driver in /usr/local/src/driver.
---
cdiVersion: 0.5.0
containerEdits:
  deviceNodes:
  - path: /dev/nvidiactl
  env:
  - NVIDIA_VISIBLE_DEVICES=void
  hooks:
  - args:
    - nvidia-cdi-hook
    - update-ldcache
    - --folder
    - /usr/lib64
    hookName: createContainer
    path: /usr/bin/nvidia-cdi-hook
  mounts:
  - containerPath: /run/nvidia-persistenced/socket
    hostPath: /run/nvidia-persistenced/socket
    options: [ro, nosuid, nodev, bind, noexec]
  - containerPath: /usr/bin/nvidia-smi
    hostPath: /usr/local/src/driver/nvidia-smi
    options: [ro, nosuid, nodev, bind]
  - containerPath: /usr/lib64/libcuda.so.550.54
    hostPath: /usr/local/src/driver/libcuda.so.550.54
    options: [ro, nosuid, nodev, bind]
devices:
- containerEdits:
    deviceNodes:
    - path: /dev/nvidia0
  name: "0"
kind: nvidia.com/gpu
