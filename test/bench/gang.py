"""One side of a measurement between two hosts: python3 -c THIS MEASUREMENT RANK ADDRESS_OF_RANK_0. Rank 0 prints the value."""
import socket
import statistics
import sys
import time

measurement, rank, address = sys.argv[1], int(sys.argv[2]), sys.argv[3]
PORT = 29600


def connect():
    for _ in range(6000):
        try:
            return socket.create_connection((address, PORT))
        except ConnectionRefusedError:  # rank 0 doesn't listen yet
            time.sleep(0.01)
    sys.exit("rank 0 doesn't listen")


def throughput():
    """Returns the Gbit/s of one TCP connection."""
    block = bytearray(1 << 20)
    if rank == 1:
        with connect() as connection:
            end = time.monotonic() + 2
            while time.monotonic() < end:
                connection.sendall(block)
        return None
    connection, _ = socket.create_server((address, PORT)).accept()
    received, began = 0, time.monotonic()
    while count := connection.recv_into(block):
        received += count
    return received * 8 / 1e9 / (time.monotonic() - began)


def allreduce():
    """Returns the median milliseconds of an all-reduce of 25 MiB, the size in which PyTorch exchanges gradients."""
    import torch
    import torch.distributed as dist

    dist.init_process_group("gloo", init_method=f"tcp://{address}:{PORT}", rank=rank, world_size=2)
    tensor, times = torch.zeros((25 << 20) // 4), []
    for _ in range(31):
        dist.barrier()
        began = time.monotonic()
        dist.all_reduce(tensor)
        times.append(time.monotonic() - began)
    dist.barrier()
    return statistics.median(times) * 1000


value = {"throughput": throughput, "allreduce": allreduce}[measurement]()
if rank == 0:
    print(value)
