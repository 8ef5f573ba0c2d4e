"""Jobs for libraries that keep tables and arrays in a bucket: write, read and compare."""

import sys

import numpy as np
import polars as pl
import pyarrow as pa
import pyarrow.dataset as ds
import pyarrow.parquet as pq
from page import Settings, shell
from zarr import create_array, open_array

GEOTIFF_JOB = """
import numpy, rasterio, rasterio.shutil
pixels = numpy.random.default_rng(1).integers(0, 256, (3000, 3000), dtype="uint8")
with rasterio.open("/vsis3/gdal/map.tif", "w", "GTiff", 3000, 3000, 1, dtype="uint8") as image:
    image.write(pixels, 1)
rasterio.shutil.copyfiles("/vsis3/gdal/map.tif", "/vsis3/gdal/copy.tif")
with rasterio.open("/vsis3/gdal/copy.tif") as image:
    assert (image.read(1, window=((2000, 2100), (50, 90))) == pixels[2000:2100, 50:90]).all()
rasterio.shutil.delete("/vsis3/gdal/copy.tif")
"""


def table_of(rows: int) -> pa.Table:
    ids = np.arange(rows)
    return pa.table({"id": ids, "day": ids % 3, "value": np.random.default_rng(1).random(rows)})


def polars(settings: Settings) -> None:
    options, frame = settings.variable("storage_options"), pl.DataFrame(table_of(1_000_000))
    frame[:10].write_parquet("s3://polars/table/0.parquet", storage_options=options)
    frame[10:].lazy().sink_parquet("s3://polars/table/1.parquet", storage_options=options)
    scan = pl.scan_parquet("s3://polars/table/*.parquet", storage_options=options)
    assert scan.filter(day=1).collect().equals(frame.filter(day=1))


def pyarrow(settings: Settings) -> None:
    filesystem, table = settings.variable("filesystem"), table_of(1_500_000)
    pq.write_table(table, "pyarrow/large", filesystem=filesystem)
    settings.assert_multipart("large")
    filesystem.move("pyarrow/large", "pyarrow/moved")
    assert pq.read_table("pyarrow/moved", filesystem=filesystem).equals(table)
    layout = {"filesystem": filesystem, "format": "parquet", "partitioning": ["day"]}
    ds.write_dataset(table[:300], "pyarrow/days", **layout)
    assert ds.dataset("pyarrow/days", **layout).count_rows(ds.field("day") == 1) == 100
    filesystem.delete_dir("pyarrow/days")
    assert list(settings.objects()) == ["moved"]


def pyiceberg(settings: Settings) -> None:
    catalog, rows = settings.variable("catalog"), table_of(3000)
    catalog.create_namespace("shop")
    table = catalog.create_table("shop.sales", rows.schema)
    table.append(rows[:1000])
    table.append(rows[1000:])
    table.delete("day = 1")
    found = catalog.load_table("shop.sales").scan().to_arrow().sort_by("id")
    assert found.equals(rows.filter(ds.field("day") != 1))
    assert any(key.endswith(".parquet") for key in settings.objects())


def zarr(settings: Settings) -> None:
    store = {"store": "s3://zarr/grid", "storage_options": settings.variable("storage_options")}
    # The second array replaces the first, whose chunks must be deleted.
    for side in (400, 200):
        values = np.random.default_rng(side).random((side, side))
        create_array(**store, data=values, chunks=(100, 100), overwrite=True)
        assert np.array_equal(open_array(**store, mode="r")[:], values)
    assert sum("/c/" in key for key in settings.objects()) == 4


def gdal(settings: Settings) -> None:
    script = f'{settings.text}\n"$PYTHON" -c "$JOB"'
    shell(script, PYTHON=sys.executable, JOB=GEOTIFF_JOB, VSIS3_CHUNK_SIZE=5)
    settings.assert_multipart("map.tif")
    assert list(settings.objects()) == ["map.tif"]
